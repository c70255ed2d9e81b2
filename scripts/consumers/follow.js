// Follows the publication `bank` with pg-logical-replication, which by default acknowledges each message at once.
//   node follow.js URL SLOT FILE
// It appends a line to FILE for each change: the table and the values, or the table and the id of a deleted row.
import { appendFileSync } from "node:fs";
import process from "node:process";
import { LogicalReplicationService, PgoutputPlugin } from "pg-logical-replication";

/** A signal from outside rarely arrives within a transaction, so it also stops by itself. */
const STOP_CHANCE = 0.003;

const [connectionString, slot, file] = process.argv.slice(2);
const service = new LogicalReplicationService({ connectionString });

/**
 * @param {string} _lsn
 * @param {import("pg-logical-replication").Pgoutput.Message} message
 */
function apply(_lsn, message) {
  if (Math.random() < STOP_CHANCE) process.exit(1);
  if ((message.tag === "update" || message.tag === "delete") && message.key) {
    appendFileSync(file, `${message.relation.name} ${message.key.id}\n`);
  }
  if (message.tag === "update" || message.tag === "insert") {
    appendFileSync(file, `${message.relation.name} ${Object.values(message.new).join(" ")}\n`);
  }
}

service.on("data", apply);
service.on("error", (error) => {
  throw error;
});
await service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ["bank"] }), slot);
