// The errors that clients have received, by SQLSTATE, object and statement.

/** @import { ErrorCount, Period } from "../api.js" */
/** @import { Context, Page } from "../route.js" */
/** @import { Column } from "../table.js" */

import { h } from "../dom.js";
import { NONE, count, plural, time } from "../format.js";
import { missingNodes, periodControls, periodParams, readPeriod } from "../period.js";
import { sortedTable } from "../table.js";
import { card, link, muted, sqlExcerpt } from "../widgets.js";
import { statementHref } from "./statements.js";

/** @type {Page} */
export async function errors(context) {
  const period = await readPeriod(context);
  const total = period.errors.reduce((sum, error) => sum + error.count, 0);
  return () => {
    const list = sortedTable(context, columns(context, period), period.errors, "Count", "No errors in this period.");
    return {
      title: "Errors",
      controls: periodControls(context),
      body: card(plural(total, "error"), missingNodes(context, period.nodes), list),
    };
  };
}

/** @param {Context} context @param {Period} period @returns {Column<ErrorCount>[]} */
function columns(context, period) {
  const example = (/** @type {ErrorCount} */ { queryid }) => {
    const found = period.statements.find((it) => it.queryid === queryid && Number(it.errors) > 0);
    return found ? link(statementHref(found, periodParams(context)), sqlExcerpt(found.query)) : muted(NONE);
  };
  return [
    { name: "SQLSTATE", cell: (it) => h("strong", {}, it.sqlstate), order: (it) => it.sqlstate },
    { name: "Condition", look: "optional", cell: (it) => it.name?.replaceAll("_", " ") },
    { name: "Object", cell: (it) => it.object || muted(NONE), order: (it) => it.object },
    { name: "Statement", look: "grow", cell: example },
    { name: "Count", look: "number", cell: (it) => count(it.count), order: (it) => it.count },
    { name: "Last", look: "number optional", cell: (it) => time(it.last), order: (it) => it.last },
  ];
}
