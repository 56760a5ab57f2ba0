package words

import "github.com/effectd/effectd/events/wire"

var omissions = map[wire.Omission]string{
	wire.OmitsCollected:  "old effects have been collected, and this list cannot include them",
	wire.OmitsRestricted: "the policy does not let you observe every effect, and this list has only those that you may see",
	wire.OmitsFields:     "you may not read the log, so exposed fields are neither searched nor shown",
	wire.OmitsUnindexed:  "the node's index of exposed fields is incomplete, so this search may miss effects until it has been built",
	wire.OmitsUnreadable: "collected effects are missing, because their entries cannot be read from the log or its archive",
	wire.OmitsGap:        "part of the ledger's history was lost, so only the service's records have the effects of that time",
	wire.OmitsUntrusted:  "the node does not trust its log, which may lack effects; effectd ledger status has the reason",
	wire.OmitsUnscanned:  "the search stopped before it reached the oldest records",
	wire.OmitsDiscarded:  "the oldest denials may have been discarded to make room for new ones",
}

// Omission explains why a list may be incomplete.
func Omission(o wire.Omission) string {
	if text, isKnown := omissions[o]; isKnown {
		return text
	}
	return "the list may be incomplete (" + string(o) + ")"
}
