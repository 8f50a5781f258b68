// Shows or edits a schema, or a part of a validation file.
import { useEffect, useRef, useState } from "preact/hooks";
import { useLoad } from "../loading";
import type { createEditor, EditorOptions, Mark } from "./codemirror";
import { Await } from "./states";

/** The options count when it first appears; give it a new key for others. cursor: moves there when it changes. */
export function Editor({ marks, cursor, ...options }: EditorOptions & { marks?: Mark[]; cursor?: Mark }) {
  const host = useRef<HTMLDivElement>(null);
  const initial = useRef(options);
  const library = useLoad("", () => import("./codemirror"));
  const [editor, setEditor] = useState<ReturnType<typeof createEditor>>();
  useEffect(() => {
    if (!library.value || !host.current) return;
    const created = library.value.createEditor(host.current.attachShadow({ mode: "open" }), initial.current);
    setEditor(created);
    return created.destroy;
  }, [library.value]);
  useEffect(() => {
    if (marks) editor?.show(marks);
  }, [editor, JSON.stringify(marks)]);
  useEffect(() => {
    if (cursor) editor?.goTo(cursor);
  }, [cursor]);
  return <Await loaded={library}>{() => <div class="editor" ref={host} />}</Await>;
}
