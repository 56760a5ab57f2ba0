// Package importer generates operation files from the tools of an MCP server, or from the endpoints
// of an OpenAPI document.
//
//	tools, document ──▶ Candidate ── Select ──▶ Candidate.File ── compile, compare ──▶ YAML
//
// The package maintains the following invariants:
//
//	I1  Every generated file can be registered. If such a file cannot be generated, the importer
//	    returns an error that explains why.
//	I2  A generated file never declares a cost, reconciliation, or that the service enforces
//	    idempotency keys. Only the owner can mark an operation as read_only, or its errors as
//	    failures.
//	I3  Imported text is always treated as data. It appears only in quoted YAML scalars, CEL
//	    string literals and percent-encoded URLs, and never in a comment. Operation names contain
//	    only a-z, 0-9, "-" and "_". An imported definition cannot choose the name of a secret,
//	    and the importer never fetches anything that the definition refers to.
//	I4  Importing one operation takes a bounded amount of work, even if its schemas are
//	    recursive or share subschemas. A subschema that exceeds the bounds is replaced by one
//	    that accepts any value, which leaves its validation to the service.
//	I5  The same input always produces the same names and files, regardless of which
//	    candidates are selected.
//	I6  An endpoint's values are sent as its document declares, and two different payloads give
//	    different requests. Where that cannot be ensured, the owner is told.
//	I7  A generated file puts only the fields of its resource in the log.
package importer
