// Package site opens a ledger's data directory and connects to its NATS server. It has what a
// running node and the offline tools share: the options, the clock, the locations of files and the
// configuration of streams.
//
// Comments cite the invariants of package embedded.
package site
