// Opens a validation file or a schema in the playground, by a button or by dropping it on the page.
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Example } from "./examples";
import { KEY, split } from "./panes";

/** What the node runs, as UTF-8. */
const MAX_BYTES = 256 * 1024;
const TOO_LARGE = "it is larger than 256 KiB; run it with ringward validate";

export function OpenButton({ onOpen }: { onOpen: (files: File[]) => void }) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    const onDrag = (event: DragEvent) => {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      event.stopPropagation(); // an editor would insert the file's text
      if (event.type === "drop") onOpen([...event.dataTransfer.files]);
    };
    const listening = new AbortController();
    addEventListener("dragover", onDrag, { capture: true, signal: listening.signal });
    addEventListener("drop", onDrag, { capture: true, signal: listening.signal });
    return () => listening.abort();
  }, [onOpen]);
  return (
    <>
      <button type="button" title="Or drop a .yaml or .perm file on this page" onClick={() => input.current?.click()}>
        Open file
      </button>
      <input
        ref={input}
        type="file"
        hidden
        onChange={({ currentTarget }) => {
          if (currentTarget.files?.length) onOpen([...currentTarget.files]);
          currentTarget.value = ""; // or choosing the same file again would be no change
        }}
      />
    </>
  );
}

/** Throws an Error that says why the files cannot be opened. */
export async function readModel([file, ...others]: File[]): Promise<Example> {
  if (!file || others.length) throw new Error("open one file at a time");
  if (file.size > 2 * MAX_BYTES + 2) throw new Error(TOO_LARGE);
  const text = (await readText(file)).replace(/\r\n?/g, "\n");
  // The browser puts U+FFFD in place of bytes that it cannot decode.
  if (/(?![\t\n])[\p{Cc}\ufffd]/u.test(text)) throw new Error("it is not UTF-8 or UTF-16 text");
  if (new Blob([text]).size > MAX_BYTES) throw new Error(TOO_LARGE);
  if (!text.trim()) throw new Error("it is empty");
  const isSchema = /\.perm$/i.test(file.name) || (!KEY.test(text) && /^[ \t]*entity \w+\s*\{/m.test(text));
  const model = isSchema ? { head: [], panes: { Schema: text, Relationships: "", Assertions: "" } } : split(text);
  return { ...model, title: file.name, about: "This is a copy of your file. Download it to keep your edits." };
}

/** Unlike `File.text`, FileReader obeys the byte-order mark of UTF-16. */
function readText(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result as string);
    reader.onerror = () => reject(new Error("it is a folder, or cannot be read"));
    reader.readAsText(file, "utf-8");
  });
}
