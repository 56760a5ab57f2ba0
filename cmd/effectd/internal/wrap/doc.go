// Package wrap turns the servers of an MCP client's configuration into a ledger's operations,
// secrets and policies, and into entries that reach those servers through the ledger.
//
//	file ── NewPlan ──▶ original entries ── Plan.Inspect ──▶ tools ── Plan.Choose ── Plan.Install
//
// The package maintains the following invariants:
//
//	W1  Operation files enter the log, so they never contain a value that is treated as a secret,
//	    or an argument or URL that looks like a credential. Such a server is left as it was.
//	W2  A tool is a read only because the owner said so. At no moment does the policy allow a write
//	    without approval, even if the command is interrupted.
//	W3  An operation file or a policy that the owner has edited is never overwritten.
//	W4  An entry's original text is on disk, in a [Record], before the entry is replaced.
//	W5  One server's failure does not affect the others.
//	W6  A wrapped entry names its original by a random ID, so it never gets another project's. The
//	    operations, secrets and permissions of a server never pass to another command line or URL.
//	    An entry without an ID continues them only in a file where that ID has been.
//	W7  An edit inside a wrapped entry is carried over, or else reported and kept in a copy.
//	W8  If an entry gets new operations although it resembles an earlier server, the owner is told
//	    what does not carry over. If that includes an edit or a policy, the owner has to agree.
//	W9  Only the file's own user can request its operations.
//	W10 An entry does not lose the steps of a server that it seems to replace, or inherit steps with
//	    another env or other headers, unless the owner says so. The waiting calls of a server that
//	    it leaves behind are canceled.
//	W11 An entry does not start from another checkout than the one in which its server runs.
//
// An entry is recognized as an earlier server in three ways. A wrapped entry has an ID, which
// counts in any file. An entry without one is that server only in a file where it was wrapped or
// unwrapped before, if it has the same address, env and headers. The address is the URL, or the
// command line with its directory, after variables are replaced. Any other entry may still seem to
// replace a server: see [Plan.findPredecessors].
//
// Each write gains the argument `step`. For the filesystem, memory and everything servers, the
// names, descriptions and input schemas grow by 14% to 21% if most tools are writes.
// TestWrapOfficialServers, a soak test in package servicetest, prints these figures.
package wrap
