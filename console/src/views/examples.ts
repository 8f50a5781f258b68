// The examples of the playground, from examples/.
import attributes from "../../../examples/attributes.yaml";
import conditionalGrants from "../../../examples/conditional-grants.yaml";
import customRoles from "../../../examples/custom-roles.yaml";
import delegation from "../../../examples/delegation.yaml";
import groupsAndFolders from "../../../examples/groups-and-folders.yaml";
import plans from "../../../examples/plans.yaml";
import publicLinks from "../../../examples/public-links.yaml";
import roles from "../../../examples/roles.yaml";
import { type Model, split } from "./panes";

export interface Example extends Model {
  title: string;
  about: string;
}

const FILES = {
  roles,
  "custom-roles": customRoles,
  "groups-and-folders": groupsAndFolders,
  "public-links": publicLinks,
  plans,
  attributes,
  "conditional-grants": conditionalGrants,
  delegation,
  model: "# Start empty\n# Declare your types, relate some entities, and say who should have access.\nschema: |",
};

export const EXAMPLES = new Map(Object.entries(FILES).map(([name, file]) => [name, exampleOf(file)]));

/** The comments at the top are its title and its description. */
function exampleOf(file: string): Example {
  const { head, panes } = split(file);
  const [title = "", ...about] = head.filter(Boolean).map((line) => line.slice(2));
  return { title, about: about.join(" "), head: [], panes };
}
