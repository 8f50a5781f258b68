// Says why a filter of a log has found nothing, if it names something that the schema lacks.
import type { Entities } from "../schema";

/**
 * refs: filters of the form `type` or `type:id`. member: the name of a permission, relation or attribute.
 * They are no errors, since a log also has the names of earlier schemas. Without `entities`, only the form is explained.
 */
export function FilterHints(props: { entities: Entities; refs: (string | undefined)[]; member?: string }) {
  const { entities, refs, member } = props;
  const example = entities.has("user") || !entities.size ? "user" : "type";
  const hints = [...new Set(refs)].flatMap((ref) => {
    const [, type, colon] = /^([^:#]+)(:?)/.exec(ref ?? "") ?? [];
    if (!type || entities.has(type) || (colon && !entities.size)) return [];
    const fact = entities.size ? `The schema has no type ${type}.` : `${type} is taken for a type.`;
    return colon ? fact : `${fact} Write an id with its type, as in ${example}:${type}.`;
  });
  const names = [...entities.values()].flatMap((each) =>
    [each.permissions, each.relations, each.attributes].flatMap(Object.keys),
  );
  if (member && entities.size && !names.includes(member)) {
    hints.push(`The schema has no permission, relation or attribute ${member}.`);
  }
  return hints.length ? <p class="banner warn">{hints.join(" ")}</p> : null;
}
