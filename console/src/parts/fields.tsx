// Form fields: a text field with suggestions, a choice, and a form whose values live in the address.
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { ApiError, Status } from "../api";
import { useLoad } from "../loading";
import type { Params } from "../route";
import type { Suggest } from "../schema";
import { Id } from "./layout";

export interface Binding {
  value: string;
  onChange: (value: string) => void;
}

interface FieldProps extends Binding {
  label: string;
  placeholder?: string;
  required?: boolean;
  isWide?: boolean;
  suggest?: Suggest;
  /** Suggestions are asked for again when this changes. */
  version?: number;
}

export function Field({ label, value, onChange, placeholder, required, isWide, suggest, version }: FieldProps) {
  const id = useId();
  const [isOpen, setOpen] = useState(false);
  const [active, setActive] = useState(-1);
  const found = useLoad([value, isOpen, version], async (signal) => (isOpen && suggest ? suggest(value, signal) : []));
  const options = (found.value ?? []).filter((option) => option !== value);
  const change = (text: string, opens: boolean) => {
    onChange(text);
    setActive(-1);
    setOpen(opens);
  };
  const choose = (option: string) => change(option, option.endsWith(":"));
  const onKeyDown = (event: KeyboardEvent) => {
    const chosen = options[active];
    if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      event.preventDefault();
      setOpen(true);
      const next = event.key === "ArrowDown" ? active + 1 : Math.max(active, 0) - 1 + options.length;
      setActive(options.length ? next % options.length : -1);
    } else if (event.key === "Enter" && chosen) {
      event.preventDefault();
      choose(chosen);
    } else if (event.key === "Enter" || event.key === "Escape") {
      change(value, false);
    }
  };
  return (
    <div class={isWide || placeholder?.includes("type:id") ? "field wide" : "field"}>
      <label for={id}>{label}</label>
      <input
        id={id}
        role="combobox"
        aria-autocomplete="list"
        aria-expanded={options.length > 0}
        aria-controls={`${id}-list`}
        aria-activedescendant={options[active] ? `${id}-${active}` : undefined}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        title={value || undefined}
        {...{ value, placeholder, required, onKeyDown }}
        onInput={(event) => change(event.currentTarget.value, true)}
        onFocus={() => setOpen(true)}
        onBlur={() => change(value, false)}
      />
      <div id={`${id}-list`} role="listbox" aria-label="Suggestions" tabIndex={-1} hidden={!options.length}>
        {options.map((option, index) => (
          <div
            key={option}
            id={`${id}-${index}`}
            role="option"
            tabIndex={-1}
            aria-selected={index === active}
            ref={(element) => {
              if (index === active) element?.scrollIntoView({ block: "nearest" });
            }}
            onMouseDown={(event) => {
              event.preventDefault();
              choose(option);
            }}
          >
            <Id text={option} />
          </div>
        ))}
      </div>
    </div>
  );
}

export function Choice({ label, value, onChange, options }: Binding & { label: string; options: [string, string][] }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {!options.some(([option]) => option === value) && <option value={value}>{value}</option>}
        {options.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </div>
  );
}

/** Throws an ApiError unless a value from the address is one of the options of its `Choice`. */
export function requireOption(field: string, options: [string, string][], value = "") {
  const known = options.map(([option]) => option);
  if (!known.includes(value))
    throw new ApiError(Status.invalid, `The ${field} "${value}" is not one of ${known.filter(Boolean).join(", ")}.`);
}

interface FormProps {
  params: Params;
  action: string;
  onSubmit: (params: Params) => void;
  children: (bind: (name: string) => Binding, values: Params) => ComponentChildren;
}

/** Its fields start with the parameters of the address, and again whenever those change. */
export function Form({ params, action, onSubmit, children }: FormProps) {
  const origin = JSON.stringify(params);
  const [edits, setEdits] = useState({ origin, values: params });
  const values = edits.origin === origin ? edits.values : params;
  const bind = (name: string) => ({
    value: values[name] ?? "",
    onChange: (value: string) => setEdits({ origin, values: { ...values, [name]: value } }),
  });
  if (edits.origin !== origin) setEdits({ origin, values: params });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    onSubmit(Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value?.trim()])));
  };
  return (
    <form class="card query" onSubmit={submit}>
      {children(bind, values)}
      <button type="submit" class="primary">
        {action}
      </button>
    </form>
  );
}
