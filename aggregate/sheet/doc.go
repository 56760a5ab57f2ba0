// Package sheet exports reports and effects as CSV (RFC 4180) for spreadsheets. It is pure.
//
// Invariants:
//
//	S1  No cell is a formula. Text that a spreadsheet would evaluate gets a leading apostrophe,
//	    and all text is quoted, so that no other separator can start a new cell.
//	S2  Amounts are exact.
//	S3  A file that contains non-ASCII text starts with a byte order mark, without which
//	    some spreadsheets assume a legacy encoding.
//	S4  The output contains no control characters that a terminal would interpret.
package sheet
