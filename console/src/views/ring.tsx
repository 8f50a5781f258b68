// The ring of the view "Cluster", and the form that finds the owner of a check on it.
import { call, tenantPath } from "../api";
import { countText, parseRef, percentText, typeOf } from "../format";
import type { Live } from "../live";
import { useLoad } from "../loading";
import type { ClusterNode, ClusterState } from "../messages";
import { Field, Form } from "../parts/fields";
import { Age } from "../parts/freshness";
import { Card, Muted } from "../parts/layout";
import { Await } from "../parts/states";
import { go, type Params, type Route } from "../route";
import { useSuggestions } from "../schema";

const COLOURS = 6;
const QUESTION = ["subject", "permission", "entity"];

type Owner = Pick<ClusterNode, "address" | "zone">;

function colourOf(address: string, nodes: ClusterNode[]): string {
  const index = nodes.findIndex((node) => node.address === address && node.load);
  return index < 0 ? "colour-down" : `colour-${index % COLOURS}`;
}

/** The address of a node, with its colour in the ring. */
export const NodeName = ({ address, nodes }: { address: string; nodes: ClusterNode[] }) => (
  <span class="node-name">
    <span class={`swatch ${colourOf(address, nodes)}`} /> <code>{address}</code>
  </span>
);

export function RingCard({ cluster, live, route }: { cluster: ClusterState; live: Live<unknown>; route: Route }) {
  const { nodes } = cluster;
  const members = nodes.filter((node) => node.share);
  const zones = cluster.zonal ? [...new Set(members.map((node) => node.zone))] : [undefined];
  return (
    <Card title="Ring" actions={<Age of={live} />}>
      <div class="ring-layout">
        <div class="rings">
          {live.problem && <Muted>Unknown until the node answers.</Muted>}
          {!live.problem &&
            zones.map((zone) => (
              <Ring
                key={zone}
                zone={zone}
                colour={(node) => colourOf(node.address, nodes)}
                nodes={members.filter((node) => zone === undefined || node.zone === zone)}
              />
            ))}
        </div>
        <div class="stack">
          <h3>Which node owns a check?</h3>
          {route.tenant ? (
            <Owners key={route.tenant} nodes={nodes} {...route} />
          ) : (
            <Muted>Enter the id of a tenant at the top.</Muted>
          )}
        </div>
      </div>
      {!cluster.distributed && (
        <p class="banner">
          This node runs alone. <code>distributed.enabled</code> makes it a member of a cluster.
        </p>
      )}
    </Card>
  );
}

function Owners({ nodes, tenant, params }: Route & { nodes: ClusterNode[] }) {
  const { refs, members, version } = useSuggestions(tenant);
  const shares = nodes.map(({ address, share }) => [address, share]);
  const loaded = useLoad([tenant, params, shares], async (signal) => {
    if (!QUESTION.every((field) => params[field])) return [];
    const body = {
      subject: parseRef(params.subject ?? "", "subject"),
      permission: params.permission,
      entity: parseRef(params.entity ?? "", "entity"),
    };
    return (await call<{ owners: Owner[] }>(tenantPath(tenant, "permissions/owner"), body, signal)).owners;
  });
  const ask = (values: Params) => {
    const before = location.hash;
    go("cluster", tenant, values);
    if (location.hash === before) loaded.reload();
  };
  const common = { required: true, version };
  return (
    <>
      <Form params={params} action="Find owner" onSubmit={ask}>
        {(bind, values) => (
          <>
            <Field label="Subject" placeholder="type:id" suggest={refs} {...common} {...bind("subject")} />
            <Field label="Permission" suggest={members(typeOf(values.entity))} {...common} {...bind("permission")} />
            <Field label="Entity" placeholder="type:id" suggest={refs} {...common} {...bind("entity")} />
          </>
        )}
      </Form>
      <Await loaded={loaded}>
        {(owners) =>
          owners.map(({ address, zone }) => (
            <p key={address} class="banner" role="status">
              <NodeName address={address} nodes={nodes} /> owns this check{zone && ` (zone ${zone})`}.
            </p>
          ))
        }
      </Await>
      <p class="muted small">
        Other nodes forward a check to its owner, unless it is repeated often or cheap to answer, or the owner is slow
        or still loads the tenant.
      </p>
    </>
  );
}

function Ring({ nodes, zone, colour }: { nodes: ClusterNode[]; zone?: string; colour: (node: ClusterNode) => string }) {
  const gap = nodes.length > 1 ? Math.min(0.8, 20 / nodes.length) : 0;
  const zones = new Set(nodes.flatMap((node) => node.zone || [])).size;
  let end = 0;
  return (
    <svg class="ring" viewBox="0 0 200 200" role="img" aria-label={`Shares of ${countText(nodes.length, "node")}`}>
      {nodes.map((node) => {
        const [start, length] = [end, Math.max(0, node.share * 100 - gap)];
        end += node.share * 100;
        return (
          <circle
            key={node.address}
            class={colour(node)}
            cx="100"
            cy="100"
            r="82"
            pathLength={100}
            transform="rotate(-90 100 100)"
            stroke-dasharray={`${length} ${100 - length}`}
            stroke-dashoffset={-start}
          >
            <title>{`${node.address}: ${percentText(node.share)}`}</title>
          </circle>
        );
      })}
      <text x="100" y="100" class="title">
        {countText(nodes.length, "node")}
      </text>
      <text x="100" y="120">
        {zone ?? (zones ? countText(zones, "zone") : "no zones")}
      </text>
    </svg>
  );
}
