// The view "Playground": edits a validation file in three panes, and runs it while the user types.
import { useMemo, useRef, useState } from "preact/hooks";
import { call } from "../api";
import { download } from "../format";
import { pause, useLoad } from "../loading";
import type { PlaygroundRun } from "../messages";
import { Editor } from "../parts/editor";
import { Choice } from "../parts/fields";
import { Card, Muted } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { go, href, useRoute } from "../route";
import { EXAMPLES, type Example } from "./examples";
import { OpenButton, readModel } from "./opening";
import { join, type Pane, type Panes } from "./panes";
import { type Chosen, type Finding, findingsOf, Reasons, Results, Score } from "./results";

const EDITORS = [
  {
    pane: "Schema",
    language: "schema",
    about: "types and permissions",
    hint: "entity user {}\n\nentity document {\n  relation owner @user\n  attribute public boolean\n  permission view = owner or public\n}",
  },
  {
    pane: "Relationships",
    language: "rows",
    about: "and attributes",
    hint: "document:plan#owner@user:ann\ndocument:news$public|boolean:true",
  },
  {
    pane: "Assertions",
    language: "yaml",
    about: "who should have access",
    hint: "- name: owners may view\n  checks:\n    - entity: document:plan\n      subject: user:ann\n      assertions: {view: true}",
  },
] as const;

const LAST_EDITED = "ringward.playground";
const placeOf = (name: string) => `ringward.playground.${name}`;
const isEdited = (name: string) => sessionStorage.getItem(placeOf(name)) !== null;

/** The file that was opened last is listed after the examples, under this name. */
const OPENED = "file";
const OPENED_FILE = "ringward.playground-file";

function models(): Map<string, Example> {
  const opened = sessionStorage.getItem(OPENED_FILE);
  return opened ? new Map(EXAMPLES).set(OPENED, JSON.parse(opened)) : EXAMPLES;
}

export const hasPlaygroundEdits = () => [...models().keys()].some(isEdited);

export function Playground() {
  const { tenant, params } = useRoute();
  const [resets, setResets] = useState(0);
  const name = params.example ?? sessionStorage.getItem(LAST_EDITED) ?? "roles";
  const example = useMemo(() => models().get(name), [name, resets]);
  return example ? (
    <Workspace key={`${name} ${resets}`} {...{ tenant, name, example }} onReset={() => setResets(resets + 1)} />
  ) : (
    <Notice title={name === OPENED ? "No file is open in this tab" : `There is no example ${name}`}>
      <a href={href("playground", tenant, { example: "roles" })}>Open the first example</a>
    </Notice>
  );
}

/** The edits of each example stay in the tab. */
function Workspace(props: { tenant: string; name: string; example: Example; onReset: () => void }) {
  const { tenant, name, example, onReset } = props;
  const place = placeOf(name);
  const [panes, setPanes] = useState<Panes>(() => JSON.parse(sessionStorage.getItem(place) ?? "null") ?? example.panes);
  const [chosen, setChosen] = useState<Chosen>({ explain: 1, explain_id: "" });
  const [cursor, setCursor] = useState<Finding>();
  const [refusal, setRefusal] = useState("");
  const fileName = `${name === OPENED ? example.title.replace(/\.\w+$/, "") : name}.yaml`;
  const lines = join({ head: example.head, panes });
  const file = lines.map(({ text }) => text).join("\n");
  const isEmpty = !panes.Schema.trim();
  const previous = useRef<ReturnType<typeof findingsOf>>(undefined);
  const loaded = useLoad([panes, chosen], async (signal) => {
    if (isEmpty) return undefined;
    await pause(200, signal);
    return findingsOf(await call<PlaygroundRun>("playground/validate", { file, ...chosen }, signal), lines);
  });
  const shown = isEmpty || loaded.error ? undefined : (loaded.value ?? previous.current);
  previous.current = shown;
  const edit = (pane: Pane, text: string) =>
    setPanes((before) => {
      const edited = { ...before, [pane]: text };
      sessionStorage.setItem(place, JSON.stringify(edited));
      sessionStorage.setItem(LAST_EDITED, name);
      return edited;
    });
  const reset = () => {
    if (!confirm(`Discard your edits of ${name === OPENED ? example.title : "this example"}?`)) return;
    sessionStorage.removeItem(place);
    onReset();
  };
  const open = async (files: File[]) => {
    try {
      const opened = await readModel(files);
      const question = `Opening ${opened.title} discards your edits of ${models().get(OPENED)?.title}. Go on?`;
      if (isEdited(OPENED) && !confirm(question)) return;
      sessionStorage.setItem(OPENED_FILE, JSON.stringify(opened));
      sessionStorage.removeItem(placeOf(OPENED));
      sessionStorage.setItem(LAST_EDITED, OPENED);
      go("playground", tenant, { example: OPENED });
      onReset();
    } catch (error) {
      setRefusal(
        `Cannot open ${files.length === 1 ? files[0]?.name : `${files.length} files`}: ${(error as Error).message}.`,
      );
    }
  };
  return (
    <div class="stack playground">
      <div class="toolbar">
        <Choice
          label="Example"
          value={name}
          options={[...models()].map(([key, { title }]) => [
            key,
            isEdited(key) ? `${key === "model" ? "Your model" : title} (edited)` : title,
          ])}
          onChange={(key) => go("playground", tenant, { example: key })}
        />
        <p class="muted">{example.about}</p>
        <div class="toolbar">
          <OpenButton onOpen={open} />
          <button type="button" disabled={panes === example.panes} onClick={reset}>
            Discard edits
          </button>
          <button type="button" class="primary" disabled={isEmpty} onClick={() => download(fileName, new Blob([file]))}>
            Download {fileName}
          </button>
        </div>
      </div>
      {refusal && (
        <p class="banner bad inline spread" role="alert">
          {refusal}
          <button type="button" onClick={() => setRefusal("")}>
            Close
          </button>
        </p>
      )}
      <div class="panes">
        {EDITORS.map(({ pane, about, ...options }) => (
          <Card key={pane} title={pane} actions={<Muted>{about}</Muted>}>
            <Editor
              {...options}
              label={pane}
              text={panes[pane]}
              onChange={(text) => edit(pane, text)}
              marks={shown ? loaded.value?.marks.filter((mark) => mark.pane === pane) : []}
              cursor={cursor?.pane === pane ? cursor : undefined}
            />
          </Card>
        ))}
      </div>
      {isEmpty ? (
        <Notice title="Begin with the schema">
          <p>Results appear here while you type. The grey text shows the form of each part.</p>
        </Notice>
      ) : (
        <Await loaded={{ ...loaded, value: shown }}>
          {(run) => (
            <div class="outcome" aria-busy={!loaded.value}>
              <Card title="Results" actions={[!loaded.value && <Muted>Running…</Muted>, <Score run={run} />]}>
                <Results run={run} chosen={chosen} onChoose={setChosen} onGo={(mark) => setCursor({ ...mark })} />
              </Card>
              <Reasons run={run} chosen={chosen} onChoose={setChosen} />
            </div>
          )}
        </Await>
      )}
    </div>
  );
}
