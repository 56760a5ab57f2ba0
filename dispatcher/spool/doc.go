// Package spool stores results on disk until they can be appended to the log. If the process exits
// while the ledger is unavailable, the spool is the only place where a proven outcome can survive.
// In normal operation the spool is empty.
//
// Space for a result is allocated before its effect is claimed. The spool is a file of slots that
// are overwritten in place, so a result can be stored even if the disk is full. Each slot starts
// with a header that marks it as used or free:
//
//	│ header, record │ header, record │ …
//
// A slot is used as follows:
//
//	before a claim      Reserve ──▶ a free slot; new slots are written and fsynced if needed
//	if an append fails  Slot.Put ── record, fsync ─▶ header, fsync
//	at startup          Open ── All ──▶ records in claim order, and a list of damaged records
//	after an append     Remove ── header, fsync ──▶ the slot is free
//
// Earlier versions stored each record in a separate file named ID.result. Those records are read
// and removed like any others.
//
// The package maintains the following invariants:
//
//	S1  After Put returns nil, All returns the same record until Remove is called, even
//	    after a crash. After a failed Put, All returns either the whole record or nothing.
//	S2  After Remove returns nil, the record is never returned again.
//	S3  A record is returned only if it is canonically encoded and both its name and its
//	    checksum match its contents. Anything else in the directory is reported by name,
//	    counted and left untouched. Hidden files and lost+found are ignored.
//	S4  A reserved slot can store a record of up to [MaxRecord] bytes without allocating a
//	    block, directory entry or file descriptor. The combined size of all slots and files
//	    never exceeds the size limit.
//	S5  An effect has only one result. A different record for the same effect is rejected.
//	S6  The only files that are deleted without being read are the *.tmp files of earlier
//	    versions, which were left behind by Put calls that never succeeded.
//
// The directory contains nonces and evidence, so it is created with mode 0700. Only one process may
// have it open at a time.
package spool
