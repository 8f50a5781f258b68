// Shows or edits the text of a schema.
import { useEffect, useRef, useState } from "preact/hooks";
import { useLoad } from "../loading";
import type { Validation } from "../messages";
import type { createEditor, EditorOptions } from "./codemirror";
import { Await } from "./states";

/** The options count when it first appears; give it a new key for others. */
export function Editor({ fault, ...options }: EditorOptions & { fault?: Validation["fault"] }) {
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
    if (fault !== undefined) editor?.showFault(fault);
  }, [editor, fault]);
  return <Await loaded={library}>{() => <div class="editor" ref={host} />}</Await>;
}
