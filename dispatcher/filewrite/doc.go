// Package filewrite atomically creates or replaces one file under a fixed root directory, provided
// that the file is in the expected state.
//
//	temporary file ── write, fsync ──▶ lock the directory ── compare ── deadline? ──▶ link (create)
//	in the same directory                                                            rename (replace)
//	                                                                                     │
//	                                                      fsync of the directory ◀───────┘
//
// Invariants:
//
//	W1  Neither a path nor a symbolic link can escape the root (os.Root). Links inside the
//	    root are followed, except in the last element, which must be a regular file or
//	    must not exist.
//	W2  A create succeeds only if the name does not exist. link(2) is atomic, so exactly
//	    one of any number of concurrent creators wins.
//	W3  A replace happens only while the directory is locked and the current content has
//	    the expected SHA-256. Writers that use this package exclude each other with flock
//	    on one machine. On a network file system they also take a byte-range lock on
//	    .effectd-lock in the same directory. If the mount does not share such locks with
//	    other machines, nothing is replaced.
//	W4  A reader sees the complete old file or the complete new file.
//	W5  The deadline is checked immediately before the link or rename. Cancellation has no
//	    effect after that.
//	W6  The result is Written only after both file and directory were fsynced, and
//	    NotWritten only if the name provably does not refer to the new file. Any other
//	    result is Lost.
//	W7  [IsLeftover] recognizes the temporary files that a crash leaves behind, and no
//	    target may have such a name. A leftover is never part of an effect.
//	W8  Details describe the error, but never include content.
//
// Limitations:
//
//   - A writer that ignores the lock, such as an editor or a script, can change the file between
//     the comparison and the rename. That change is silently overwritten.
//   - A FUSE file system that delegates locks to the kernel enforces them on one machine only, and
//     this cannot be detected.
//   - A user who can rename directories can move the open parent directory out of the root.
//   - A replace does not preserve the old file's owner, extended attributes or other hard links.
//   - A create needs a file system that supports hard links.
package filewrite
