// Package wrap undoes `effectd wrap` of versions 0.4.0 to 0.10.0, which replaced the entries of an MCP
// client's configuration, and kept the originals among the ledger's secrets.
//
// The package maintains the following invariants:
//
//	W1  A wrapped entry names its original by a random ID, so it never gets another project's.
//	W2  An edit inside a wrapped entry is carried over, or else reported and kept in a copy.
//	W3  The records, the secrets and the log are only read, so a copy of a file can be unwrapped
//	    later, and restoring an entry needs no node.
package wrap
