// The loading, empty, forbidden and error states that all views share.
import type { ComponentChildren } from "preact";
import { ApiError, changeKey, hasKey, hasStatus, Status } from "../api";
import type { Loaded } from "../loading";
import { href, useRoute } from "../route";
import { Id, WithIds } from "./layout";

export function Notice(props: { title: string; kind?: "empty" | "forbidden" | "error"; children?: ComponentChildren }) {
  const { title, kind = "empty", children } = props;
  return (
    <div class={`notice ${kind}`} role={kind === "empty" ? "status" : "alert"}>
      <h3>{title}</h3>
      {children}
    </div>
  );
}

/** Shows the children with the value once it is there, and until then the state of loading. */
export function Await<T>({ loaded, children }: { loaded: Loaded<T>; children: (value: T) => ComponentChildren }) {
  if (loaded.error) return <Failure error={loaded.error} retry={loaded.reload} />;
  if (loaded.value !== undefined) return <>{children(loaded.value)}</>;
  return (
    <div class="loading" role="status" aria-label="Loading">
      <span />
      <span />
      <span />
    </div>
  );
}

/** Says where to enter context data, if a rule has failed for lack of it. */
export function ContextHint({ error }: { error: unknown }) {
  if (!String(error).includes("context.data")) return null;
  return (
    <p class="banner">
      A rule of this permission needs context data. Enter it above in the field <b>Context data</b>, as a JSON object.
    </p>
  );
}

export function Failure({ error, retry }: { error: unknown; retry?: () => void }) {
  const message = error instanceof Error ? error.message : String(error);
  const detail = <Detail message={message} />;
  if (hasStatus(error, Status.noKey)) return <SignIn error={error} />;
  if (error instanceof ApiError && error.code === Status.forbidden) return <Forbidden error={error} />;
  if (hasStatus(error, Status.notServed)) {
    return <Notice title="This is turned off on the node">{detail}</Notice>;
  }
  if (hasStatus(error, Status.refused)) {
    return (
      <Notice kind="error" title="The node refuses this">
        {detail}
      </Notice>
    );
  }
  const isInput = error instanceof ApiError && [Status.invalid, Status.notFound].includes(error.code);
  return (
    <Notice kind="error" title={isInput ? "This cannot be answered" : "Something went wrong"}>
      {detail}
      {!isInput && retry && (
        <button type="button" onClick={retry}>
          Try again
        </button>
      )}
    </Notice>
  );
}

const Detail = ({ message }: { message: string }) => (
  <p class="detail">
    <WithIds text={message} />
  </p>
);

function Forbidden({ error }: { error: ApiError }) {
  const { view } = useRoute();
  return (
    <Notice kind="forbidden" title="Your key does not allow this">
      <Detail message={error.message} />
      <OwnTenants view={view} tenants={error.tenants} />
      <p>
        The console needs the roles <code>check</code>, <code>read</code> and <code>insight</code> in the tenant. An
        operator makes such a key with <code>ringward key create</code>.
      </p>
    </Notice>
  );
}

/** Names the tenants that a key is limited to, with links to those that are not patterns. */
export function OwnTenants({ view, tenants }: { view: string; tenants: string[] }) {
  if (!tenants.length || tenants.includes("*")) return null;
  return (
    <p>
      Your key's tenants include{" "}
      {tenants.map((tenant, index) => [
        index > 0 && ", ",
        tenant.endsWith("*") ? (
          <code>{tenant}</code>
        ) : (
          <a class="mono" href={href(view, tenant)}>
            <Id text={tenant} />
          </a>
        ),
      ])}
      .
    </p>
  );
}

/** error: the node's refusal, which says what is wrong with a key or a token. */
export function SignIn({ error }: { error: unknown }) {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    changeKey(
      String(new FormData(event.target as HTMLFormElement).get("key"))
        .trim()
        .replace(/^Bearer +/i, ""),
    );
  };
  return (
    <Notice kind="forbidden" title={hasKey() ? "The key was not accepted" : "Sign in"}>
      {hasKey() && error instanceof Error && <Detail message={error.message} />}
      <p>Enter your key or access token. It is kept for this tab only, and you see only what it may read.</p>
      <form class="inline" onSubmit={submit}>
        <input
          name="key"
          type="password"
          aria-label="Key"
          placeholder="Key or token"
          autocomplete="off"
          pattern="[ -~]+"
          required
        />
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </Notice>
  );
}
