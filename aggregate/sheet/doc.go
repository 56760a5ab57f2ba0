// Package sheet exports reports and effects as CSV (RFC 4180) for use in spreadsheets. The package
// is pure and performs no I/O.
//
// Invariants:
//
//	S1  No cell is ever interpreted as a formula. Text that a spreadsheet would evaluate is
//	    prefixed with an apostrophe. All text is also quoted, so that a separator inside the
//	    text cannot start a new cell.
//	S2  Amounts are exact.
//	S3  A file that contains non-ASCII text starts with a byte order mark, because some
//	    spreadsheets would otherwise assume a legacy encoding.
//	S4  The output contains no control characters that a terminal would interpret, and none
//	    that change the direction of text.
//	S5  The memory that an export of effects uses does not grow with the number of effects.
package sheet
