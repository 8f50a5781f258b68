// Sets up CodeMirror for schemas, relationships and assertions. Loaded only by the views that show them.
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { HighlightStyle, indentOnInput, StreamLanguage, syntaxHighlighting } from "@codemirror/language";
import { lintGutter, setDiagnostics } from "@codemirror/lint";
import { unifiedMergeView } from "@codemirror/merge";
import { EditorState } from "@codemirror/state";
import { Decoration, EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";

/** A problem to underline: the word at a column, or else the line. */
export interface Mark {
  line: number;
  column?: number;
  message: string;
  severity?: "error" | "warning";
}

export interface EditorOptions {
  language?: keyof typeof LANGUAGES;
  /** Shown while there is no text. */
  hint?: string;
  label: string;
  text: string;
  /** A text to show the differences from. */
  original?: string;
  /** Without it, the text cannot be edited. */
  onChange?: (text: string) => void;
}

const schema = StreamLanguage.define({
  startState: () => ({ inComment: false, depth: 0 }),
  indent: ({ depth }, after, { unit }) => Math.max(0, depth - Number(after.startsWith("}"))) * unit,
  languageData: { indentOnInput: /^\s*}$/, commentTokens: { line: "//" } },
  token(stream, state) {
    if (state.inComment || stream.match("/*")) {
      state.inComment = !stream.match(/^.*?\*\//);
      if (state.inComment) stream.skipToEnd();
      return "comment";
    }
    if (stream.match(/^\/\/.*/)) return "comment";
    if (stream.match(/^renamed[ \t]+from\b/)) return "keyword";
    if (stream.match(/^extend(?=\s+entity\b)/)) return "keyword";
    if (stream.match(/^(entity|relation|permission|action|attribute|rule|and|or|not)\b/)) return "keyword";
    if (stream.match(/^(@[\w#:*]+|(boolean|string|integer|double)\b)/)) return "typeName";
    if (stream.match(/^("(\\.|[^"\\])*"|'(\\.|[^'\\])*'|\d+)/)) return "string";
    if (stream.eat("{")) state.depth++;
    else if (stream.eat("}")) state.depth--;
    else if (!stream.match(/^\w+/)) stream.next();
    return null;
  },
});

const rows = StreamLanguage.define({
  token(stream) {
    if (stream.sol() && stream.match(/^\s*(#|\/\/).*/)) return "comment";
    if (stream.match(/^[#$]\w+/)) return "keyword";
    if (stream.match(/^(from|until)(?= +\d)/)) return "keyword";
    if (stream.match(/^\d{4}-\d\d-\S+/)) return "string";
    if (stream.match(/^\w+(?=:)/)) return "typeName";
    if (!stream.match(/^(:[^#$\s]*|\w+)/)) stream.next();
    return null;
  },
});

const yaml = StreamLanguage.define({
  token(stream) {
    if (stream.match(/^#.*/)) return "comment";
    if (stream.match(/^\w+(?=:(\s|$))/)) return "keyword";
    if (stream.match(/^("(\\.|[^"\\])*"|'[^']*'|(true|false)\b)/)) return "string";
    if (!stream.match(/^[^\s,[\]{}]+/)) stream.next();
    return null;
  },
});

const LANGUAGES = { schema, rows, yaml };

const colours = HighlightStyle.define([
  { tag: tags.comment, color: "var(--muted)" },
  { tag: tags.keyword, color: "var(--accent)" },
  { tag: tags.typeName, color: "var(--good)" },
  { tag: tags.string, color: "var(--warn)" },
]);

const theme = EditorView.theme({
  "&": { maxHeight: "68vh", height: "100%", fontSize: "var(--editor-font, 13px)" },
  "&.cm-focused": { outline: "2px solid var(--accent)" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { caretColor: "var(--text)" },
  ".cm-gutters": { background: "var(--page)", color: "var(--muted)", border: "none" },
  ".cm-placeholder": { color: "var(--edge)", fontStyle: "italic" },
  ".cm-tooltip": { background: "var(--card)", border: "1px solid var(--line)" },
  ".cm-collapsedLines": { background: "var(--page)", color: "var(--muted)" },
  ".cm-collapsedLines:before, .cm-collapsedLines:after": { display: "none" },
  "&.cm-merge-b .cm-changedLine": { backgroundColor: "var(--good-soft)" },
  ".cm-deletedChunk": { backgroundColor: "var(--bad-soft)" },
});

/** Indents the rest of a wrapped line deeper than its start. Lines with tabs are left alone: their stops would move. */
const hangingIndent = EditorView.decorations.compute(["doc"], ({ doc }) => {
  const lines = Array.from({ length: doc.lines }, (_, index) => doc.line(index + 1));
  const marks = lines
    .filter(({ text }) => text && !text.includes("\t"))
    .map(({ text, from }) => {
      const width = Math.min(text.search(/[^ ]|$/) + 2, 16);
      const style = `text-indent: -${width}ch; padding-left: calc(${width}ch + 6px)`;
      return Decoration.line({ attributes: { style } }).range(from);
    });
  return Decoration.set(marks);
});

/** root: in a shadow root CodeMirror uses constructed style sheets, which the content security policy allows. */
export function createEditor(root: ShadowRoot, { label, text, language, hint, original, onChange }: EditorOptions) {
  const editing = onChange && [
    history(),
    indentOnInput(),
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
      EditorView.lineWrapping,
      hangingIndent,
      LANGUAGES[language ?? "schema"],
      hint ? placeholder(`For example:\n\n${hint}`) : [],
      syntaxHighlighting(colours),
      theme,
      EditorView.contentAttributes.of({ "aria-label": label }),
      editing ?? EditorState.readOnly.of(true),
      original === undefined ? [] : unifiedMergeView({ original, mergeControls: false, collapseUnchanged: {} }),
    ],
  });
  return {
    destroy: () => view.destroy(),
    show(marks: Mark[]) {
      view.dispatch(
        setDiagnostics(
          view.state,
          marks.map((mark) => diagnostic(view.state, mark)),
        ),
      );
    },
    goTo(mark: Mark) {
      const { from } = diagnostic(view.state, mark);
      view.dispatch({ selection: { anchor: from }, effects: EditorView.scrollIntoView(from, { yMargin: 80 }) });
      view.focus();
    },
  };
}

/** Left to itself, Chromium replaces highlighted text with inline styles, which the content security policy refuses. */
function replaceSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  return true;
}

function diagnostic({ doc }: EditorState, { line: number, column, message, severity = "error" }: Mark) {
  const line = doc.line(Math.min(Math.max(number, 1), doc.lines));
  if (!column) return { from: line.to - line.text.trimStart().length, to: line.to, severity, message };
  const offset = [...line.text].slice(0, column - 1).join("").length;
  const length = /^(\w+|.?)/u.exec(line.text.slice(offset))?.[0].length ?? 0;
  const from = line.from + offset;
  return { from, to: from + length, severity, message };
}
