// The field "As of", and the banner of a view that shows a past moment.
import type { Moment } from "../messages";
import { parseAsOf } from "../past";
import { href, useRoute } from "../route";
import { type Binding, Field } from "./fields";
import { Id, Time } from "./layout";
import { Failure } from "./states";

export const AsOfField = (binding: Binding) => (
  <Field label="As of" placeholder="time or snap token, optional" isWide {...binding} />
);

interface PastBannerProps {
  tenant: string;
  /** That of the answer on the page, if there is one. */
  moment?: Moment;
  children?: preact.ComponentChildren;
}

/** Shows nothing in the present. Without an answer it still offers the way back. */
export function PastBanner({ tenant, moment, children }: PastBannerProps) {
  const { view, params } = useRoute();
  if (!params.as_of && !params.decision) return null;
  return (
    <section class="banner warn past" aria-label="Past moment">
      {moment ? (
        <p>
          <strong>
            This is the past, as of <Time time={moment.time} />
          </strong>{" "}
          <code>({moment.time})</code>, with schema version <code>{moment.schema_version}</code>.{" "}
          {moment.erased_subjects_missing && <strong>Subjects that were erased since are missing. </strong>}
          {children}
        </p>
      ) : (
        <p>
          <strong>Asking about the past</strong>
          {params.as_of && [
            ", as of ",
            <code>
              <Id text={params.as_of} />
            </code>,
          ]}
        </p>
      )}
      <a href={href(view, tenant, { ...params, as_of: "", decision: "" })}>Back to the present</a>
    </section>
  );
}

/** For a view without a complete question: shows its children, or the error for a malformed "As of". */
export function Unasked({ asOf, children }: { asOf?: string; children: preact.ComponentChildren }) {
  try {
    if (asOf) parseAsOf(asOf);
  } catch (error) {
    return <Failure error={error} />;
  }
  return <>{children}</>;
}
