// Shows how old the data of a live view is, and says when it is no longer current.
import { ageText } from "../format";
import type { Live } from "../live";
import type { Loaded } from "../loading";
import { Time } from "./layout";

export function Age({ of }: { of: Live<unknown> }) {
  if (of.value === undefined) return null;
  return (
    <span class="age muted small nowrap">
      {of.problem ? "last answer" : "updated"} {ageText(of.ageMs)} ago
    </span>
  );
}

/** For an answer that is not followed: a write or the end of a relationship may have changed it since. */
export function AnsweredAt({ of }: { of: Loaded<unknown> }) {
  if (!of.value || !of.atMs) return null;
  return (
    <p class="inline muted small">
      <span>
        Answered at <Time time={new Date(of.atMs).toISOString().replace(/\.\d+/, "")} />
      </span>
      <button type="button" onClick={of.reload}>
        Ask again
      </button>
    </p>
  );
}

/** For a list that is followed, above its rows. Those stay, since they are records of the past. */
export function NotLive({ list, noun = "entries" }: { list: Live<unknown>; noun?: string }) {
  if (!list.problem || list.error) return null;
  return (
    <p class="banner warn" role="alert">
      The newest {noun} may be missing. {list.problem} The console keeps asking.
    </p>
  );
}

export function LiveSwitch(props: { list: Live<unknown>; isPaused: boolean; onChange: (isPaused: boolean) => void }) {
  const { list, isPaused, onChange } = props;
  const [tone, text] = isPaused ? ["", "Paused"] : list.problem ? ["warn", "Not live"] : ["good", "Live"];
  return (
    <>
      {!isPaused && <Age of={list} />}
      <span class={`badge ${tone}`}>{text}</span>
      <button type="button" onClick={() => onChange(!isPaused)}>
        {isPaused ? "Resume" : "Pause"}
      </button>
    </>
  );
}
