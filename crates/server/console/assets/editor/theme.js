// Gives CodeMirror the colours of console.css, whose variables reach into the shadow root.

import { EditorView, HighlightStyle, syntaxHighlighting, tags } from "../vendor/codemirror.js";

const TINT = "color-mix(in srgb, var(--accent) 16%, transparent)";

const theme = EditorView.theme({
  "&": { height: "100%" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.55" },
  ".cm-content": { padding: "12px 0", caretColor: "var(--text)" },
  ".cm-gutters": { color: "var(--muted)", background: "none", border: "none", opacity: "0.7" },
  ".cm-lineNumbers .cm-gutterElement": { minWidth: "38px", padding: "0 8px" },
  ".cm-placeholder": { color: "var(--muted)" },
  "&.cm-focused .cm-matchingBracket": { background: TINT },
  ".cm-tooltip": {
    overflow: "hidden",
    border: "1px solid var(--border)",
    borderRadius: "8px",
    background: "var(--surface)",
    boxShadow: "0 6px 20px #0003",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { maxHeight: "15em", fontFamily: "var(--mono)", fontSize: "12.5px" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { display: "flex", gap: "24px", padding: "5px 10px" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { color: "inherit", background: TINT },
  ".cm-completionMatchedText": { color: "var(--accent)", fontWeight: "600", textDecoration: "none" },
  ".cm-completionDetail": { marginLeft: "auto", color: "var(--muted)", fontStyle: "normal" },
});

const colours = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: "var(--second)" },
  { tag: [tags.string, tags.number, tags.bool, tags.null], color: "var(--accent)" },
  { tag: tags.special(tags.string), color: "var(--text)" },
  { tag: tags.comment, color: "var(--muted)" },
]);

export const appearance = [theme, syntaxHighlighting(colours)];
