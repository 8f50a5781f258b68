// Sets up CodeMirror for the schema language. Loaded only by the views that show a schema's text.
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { HighlightStyle, StreamLanguage, syntaxHighlighting } from "@codemirror/language";
import { lintGutter, setDiagnostics } from "@codemirror/lint";
import { unifiedMergeView } from "@codemirror/merge";
import { EditorState } from "@codemirror/state";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { Validation } from "../messages";

export interface EditorOptions {
  label: string;
  text: string;
  /** A text to show the differences from. */
  original?: string;
  /** Without it, the text cannot be edited. */
  onChange?: (text: string) => void;
}

const language = StreamLanguage.define({
  startState: () => ({ inComment: false }),
  token(stream, state) {
    if (state.inComment || stream.match("/*")) {
      state.inComment = !stream.match(/^.*?\*\//);
      if (state.inComment) stream.skipToEnd();
      return "comment";
    }
    if (stream.match(/^\/\/.*/)) return "comment";
    if (stream.match(/^(entity|relation|permission|action|attribute|rule|and|or|not)\b/)) return "keyword";
    if (stream.match(/^(@[\w#:*]+|(boolean|string|integer|double)\b)/)) return "typeName";
    if (stream.match(/^("(\\.|[^"\\])*"|'(\\.|[^'\\])*'|\d+)/)) return "string";
    if (!stream.match(/^\w+/)) stream.next();
    return null;
  },
});

const colours = HighlightStyle.define([
  { tag: tags.comment, color: "var(--muted)" },
  { tag: tags.keyword, color: "var(--accent)" },
  { tag: tags.typeName, color: "var(--good)" },
  { tag: tags.string, color: "var(--warn)" },
]);

const theme = EditorView.theme({
  "&": { maxHeight: "68vh", fontSize: "13px" },
  "&.cm-focused": { outline: "2px solid var(--accent)" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { caretColor: "var(--text)" },
  ".cm-gutters": { background: "var(--page)", color: "var(--muted)", border: "none" },
  ".cm-tooltip": { background: "var(--card)", border: "1px solid var(--line)" },
  ".cm-collapsedLines": { background: "var(--page)", color: "var(--muted)" },
  ".cm-collapsedLines:before, .cm-collapsedLines:after": { display: "none" },
  "&.cm-merge-b .cm-changedLine": { backgroundColor: "var(--good-soft)" },
  ".cm-deletedChunk": { backgroundColor: "var(--bad-soft)" },
});

/** root: in a shadow root CodeMirror uses constructed style sheets, which the content security policy allows. */
export function createEditor(root: ShadowRoot, { label, text, original, onChange }: EditorOptions) {
  const editing = onChange && [
    history(),
    keymap.of([...defaultKeymap, ...historyKeymap]),
    lintGutter(),
    EditorView.domEventHandlers({ beforeinput: replaceSelection }),
    EditorView.updateListener.of((update) => update.docChanged && onChange(update.state.doc.toString())),
  ];
  const view = new EditorView({
    root,
    parent: root,
    doc: text,
    extensions: [
      lineNumbers(),
      language,
      syntaxHighlighting(colours),
      theme,
      EditorView.contentAttributes.of({ "aria-label": label }),
      editing ?? EditorState.readOnly.of(true),
      original === undefined ? [] : unifiedMergeView({ original, mergeControls: false, collapseUnchanged: {} }),
    ],
  });
  return {
    destroy: () => view.destroy(),
    showFault(fault: Validation["fault"]) {
      view.dispatch(setDiagnostics(view.state, fault ? [diagnostic(view.state, fault)] : []));
    },
  };
}

/** Left to itself, Chromium replaces highlighted text with inline styles, which the content security policy refuses. */
function replaceSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  return true;
}

function diagnostic({ doc }: EditorState, fault: NonNullable<Validation["fault"]>) {
  const line = doc.line(Math.min(Math.max(fault.line, 1), doc.lines));
  const offset = [...line.text].slice(0, fault.column - 1).join("").length;
  const length = /^(\w+|.?)/u.exec(line.text.slice(offset))?.[0].length ?? 0;
  const from = line.from + offset;
  return { from, to: from + length, severity: "error" as const, message: fault.message };
}
