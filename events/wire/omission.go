package wire

// An Omission is a reason why a list may lack items that match its request. It never depends on an
// item that the caller may not see.
type Omission string

// Values of [Omission].
const (
	// OmitsCollected means that effects have been collected, and that the list cannot include them.
	OmitsCollected Omission = "collected"
	// OmitsRestricted means that the policy may hide effects from the caller.
	OmitsRestricted Omission = "restricted"
	// OmitsFields means that the caller may not read the log, so no exposed field is compared or shown.
	OmitsFields Omission = "fields"
	// OmitsUnindexed means that the index of exposed fields is incomplete.
	OmitsUnindexed Omission = "unindexed"
	// OmitsUnreadable means that the log entry of a collected effect could not be read.
	OmitsUnreadable Omission = "unreadable"
	// OmitsGap means that part of the ledger's history was lost, at a time that the list covers.
	OmitsGap Omission = "gap"
	// OmitsUntrusted means that the node does not trust its log, which may lack its newest entries.
	OmitsUntrusted Omission = "untrusted"
	// OmitsUnscanned means that the scan stopped before the end, so the cursor may lead to no further item.
	OmitsUnscanned Omission = "unscanned"
	// OmitsDiscarded means that old denials have been discarded to make room for new ones.
	OmitsDiscarded Omission = "discarded"
)

// LosesCollected reports whether an effect can match r until it is collected, and then no longer. Open
// and contradicted effects are not collected, and the ledger keeps a record of unfinished work.
func (r *ListRequest) LosesCollected() bool {
	isOpen := r.State != "" && !State(r.State).Terminal()
	isUnfinished := r.SelectsNotDone() || r.Attention || r.Cause != ""
	return !isOpen && !isUnfinished && !r.Contradicted
}
