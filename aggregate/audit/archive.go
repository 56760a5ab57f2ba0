package audit

import (
	"fmt"

	"github.com/effectd/effectd/events"
)

// checkArchived checks that a segment directly follows the previous segment, and contains only
// entries that precede the current one.
func (a *Audit) checkArchived(ev *events.Event, d events.Archived) {
	a.requireFormat3("archiving")
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized,
		"entries were archived by an actor other than the ledger")
	a.check(ruleSequence, d.First == a.head.Archived+1 && d.First <= d.Last && d.Last < a.at.Seq, SequenceGap,
		fmt.Sprintf("the event records entries %d to %d as archived, but the archive previously ended at entry %d", d.First, d.Last, a.head.Archived))
	a.check(ruleDigests, events.ValidDigest(string(d.LastSHA256)) && events.ValidDigest(string(d.ManifestSHA256)), DigestMismatch,
		"the archive segment has an invalid digest")
	a.head.Archived = d.Last
}

// checkMarkForgotten checks that the ledger itself gave up a mark that can be given up.
func (a *Audit) checkMarkForgotten(ev *events.Event, d events.MarkForgotten) {
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized,
		"a mark was forgotten by an actor other than the ledger")
	a.check(ruleTransitions, d.Mark == "backup" || d.Mark == "archive", IllegalTransition, "only the backup and the archive can be forgotten")
}
