// The loading, empty, forbidden and error states that all views share.
import type { ComponentChildren } from "preact";
import { ApiError, changeKey, hasKey, hasStatus, Status } from "../api";
import type { Loaded } from "../loading";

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

export function Failure({ error, retry }: { error: unknown; retry: () => void }) {
  const message = error instanceof Error ? error.message : String(error);
  const detail = <p class="detail">{message}</p>;
  if (hasStatus(error, Status.noKey)) return <SignIn />;
  if (hasStatus(error, Status.forbidden)) {
    return (
      <Notice kind="forbidden" title="Your key does not allow this">
        {detail}
        <p>
          Ask for a key with the roles <code>check</code>, <code>read</code> and <code>insight</code> in this tenant. An
          operator makes one with <code>ringward keys</code>.
        </p>
      </Notice>
    );
  }
  if (hasStatus(error, Status.notServed)) {
    return <Notice title="This is turned off on the node">{detail}</Notice>;
  }
  const isInput = error instanceof ApiError && [Status.invalid, Status.notFound].includes(error.code);
  return (
    <Notice kind="error" title={isInput ? "This cannot be answered" : "Something went wrong"}>
      {detail}
      {!isInput && (
        <button type="button" onClick={retry}>
          Try again
        </button>
      )}
    </Notice>
  );
}

export function SignIn() {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    changeKey(String(new FormData(event.target as HTMLFormElement).get("key")).trim());
  };
  return (
    <Notice kind="forbidden" title={hasKey() ? "The key was not accepted" : "Sign in"}>
      <p>Enter your key or access token. It is kept for this tab only, and you see only what it may read.</p>
      <form class="inline" onSubmit={submit}>
        <input name="key" type="password" aria-label="Key" autocomplete="off" pattern="[ -~]+" required />
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </Notice>
  );
}
