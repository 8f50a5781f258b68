import createClient from "openapi-fetch";
import type { paths } from "./ringward.js";

const headers = { Authorization: `Bearer ${process.env.RINGWARD_TOKEN}` };
const client = createClient<paths>({ baseUrl: "http://localhost:3476", headers });
const { data, error } = await client.POST("/v1/tenants/{tenant_id}/permissions/subjects", {
  params: { path: { tenant_id: "t1" } },
  body: {
    metadata: { depth: 20 },
    entity: { type: "document", id: "plan" },
    permission: "edit",
    subject_reference: { type: "user" },
  },
});
console.log(error ?? data?.subject_ids);
