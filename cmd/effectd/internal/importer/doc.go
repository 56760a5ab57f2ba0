// Package importer generates operation files from the tools of an MCP server, or from the endpoints
// of an OpenAPI document.
//
//	tools, document ──▶ Candidate ── Select ──▶ Candidate.File ── compile, compare ──▶ YAML
//
// Invariants:
//
//	I1  Every file compiles as a new contract. Anything else is an error with a reason.
//	I2  A file declares no cost, idempotency, reconciliation or completion, and no rule for an
//	    error. Only the owner makes an operation read_only.
//	I3  Text from the source stays text. It appears only in quoted YAML scalars, CEL string
//	    literals and percent-encoded URLs, never in a comment. Names contain only a-z 0-9 - _.
//	    The source cannot choose the name of a secret, and no reference in it is fetched.
//	I4  The work for one operation is bounded, even if its schemas are recursive or share parts.
//	    What exceeds the bounds accepts any value, so the service still validates it.
//	I5  The same source always produces the same names and files, whatever is selected.
package importer
