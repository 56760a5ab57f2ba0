// Package spool stores results on disk until they can be appended to the log. It is the only way
// for a proven outcome to survive a process exit while the ledger is unavailable. Normally it is
// empty.
//
// Space for a result is allocated before its effect is claimed. The spool is a file of slots that
// are overwritten in place, so a result can be stored even if the disk is full.
//
//	slots: │ header, record │ header, record │ …   the header marks a slot as used or free
//
//	before a claim   Reserve ──▶ a free slot; new slots are written and fsynced if needed
//	append failed    Slot.Put ── record, fsync ─▶ header, fsync
//	at start         Open ── All ──▶ records in claim order, and a list of damaged records
//	appended         Remove ── header, fsync ──▶ the slot is free
//
// Earlier versions stored each record in a separate file named ID.result. Those records are read
// and removed like any others.
//
// Invariants:
//
//	S1  After Put returns nil, All returns the same record until Remove is called, even
//	    after a crash. After a failed Put, All returns the whole record or nothing.
//	S2  After Remove returns nil, the record is never returned again.
//	S3  A record is returned only if its bytes are canonical and its name and checksum
//	    match. Anything else in the directory is reported by name, counted and left
//	    untouched.
//	S4  A reserved slot can store a record of up to [MaxRecord] bytes without allocating a
//	    block, directory entry or file descriptor. Slots and files together never exceed
//	    the size limit.
//	S5  An effect has one result. A different record for the same effect is rejected.
//	S6  Only the *.tmp files of earlier versions are deleted unread. They belong to Put
//	    calls that never succeeded.
//
// The directory contains nonces and evidence, so it is created with mode 0700. Only one process may
// have it open at a time.
package spool
