// Ranks search results: a section whose heading matches comes first, and decision records and the changelog come last.
// The runbook comes first among the pages that match equally well.
var Scorer = {
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
  score: ([page, , anchor, , score]) =>
    score + (anchor ? 10 : 0) + (page === "docs/reference/alerts" ? 1 : 0) - (/^(docs\/adr\/|CHANGELOG)/.test(page) ? 100 : 0),
};
