// Package safeguard protects a running node against the loss of log entries.
//
// A [Guard] detects a loss: it compares the log with its marks, and holds the node's verdict, which
// package trust reaches. A [Backup] keeps the copy from which a loss is repaired. The two belong
// together because the backup is itself a mark.
//
// The cost of an update does not depend on what the backup already has. It writes the payloads
// before the entries that refer to them, and only the first update of a node or a leader copies the
// whole queue. If EFFECT_PAYLOADS has been recreated or rolled back, the next update copies its
// payloads under their new numbers. A node merges its keys into the keyring at its start, at a
// takeover, at a reload, and before each update.
//
// Upkeep drops a payload from the current generation only if EFFECT_PAYLOADS has no payload with
// its subject, and one of these holds:
//
//   - It has expired, or belongs to no retained effect and is an hour old. A directory judges that
//     at the time of its last entry, and object storage at the present time.
//   - It is logged as shredded, after the last change of each attempt that needs it.
//   - In object storage only: it belongs to finished effects, and left the stream while the leader
//     was running and connected.
//
// In addition, the upkeep after the update that copies a shred erases that payload from every generation.
//
// To prune a directory, the node writes payloads.jsonl.new, updates the log, touches .pruned, and
// renames the new file. A shutdown interrupts upkeep, and then allows that of the last update one
// second, in object storage or after a shred.
//
// The package maintains the following invariants:
//
//	S1  Every update of the backup follows a comparison that found no conflict.
//	S2  A node that has stopped writing never resumes. It restarts, and is judged afresh.
//	S3  A backup directory of an older generation is set aside. Only its queue and its shredded
//	    payloads are ever overwritten.
package safeguard
