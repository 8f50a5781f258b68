// Collects the rows of a CSV file, with progress and a way to cancel, and saves it only once it is complete.
import { ApiError, Status } from "../api";
import { countText, downloadCsv, numberText } from "../format";
import { useFeed } from "../loading";
import { Failure } from "./states";

/** About as many as a spreadsheet opens, and well within the memory of a tab. */
const MAX_ROWS = 1_000_000;

/** rows: the first one names the columns. */
export interface CsvFile {
  name: string;
  rows: string[][];
}

export type Progress = (rows: number) => void;

interface DownloadProps {
  collect: (signal: AbortSignal, progress: Progress) => Promise<CsvFile>;
  onEnd: () => void;
}

/** Starts when it is shown, and stops when it is removed. */
export function Download({ collect, onEnd }: DownloadProps) {
  const { value, error, reload } = useFeed<number>("", async (publish, signal) => {
    const { name, rows } = await collect(signal, (count) => {
      if (count > MAX_ROWS)
        throw new ApiError(Status.invalid, `There are over ${numberText(MAX_ROWS)} rows. Narrow the filters.`);
      publish(count);
    });
    signal.throwIfAborted();
    downloadCsv(name, rows);
    onEnd();
  });
  return (
    <>
      <p class="banner inline spread" role="status">
        {error ? "No file was saved." : `Collecting: ${countText(value ?? 0, "row")} so far.`}
        <button type="button" onClick={onEnd}>
          {error ? "Close" : "Cancel"}
        </button>
      </p>
      {Boolean(error) && <Failure error={error} retry={reload} />}
    </>
  );
}
