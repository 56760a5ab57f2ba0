package notify

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// noticeForPause returns the notice for a `paused` event, even if sending has already been resumed.
func (n *subscriber) noticeForPause(ev *events.Event, d events.Paused) *Notice {
	scope := wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal}
	by := string(ev.Actor)
	if ev.Actor == events.SystemActor {
		by = "the ledger"
	}
	resume := attention.SelectTenant(ev.Tenant, words.SuggestRemedy(wire.Remedy{Verb: wire.LedgerResume, Pause: &scope}, ""))
	return &Notice{On: home.NotifyPause, Title: "Sending was paused", Operation: ev.Operation, At: ev.Time, Link: n.Link("/"),
		Text: fmt.Sprintf("In tenant %s, %s paused %s. The pause lasts until an operator runs \"%s\". Reason: %s", ev.Tenant, by, policy.Legible(scope.Describe()),
			policy.Legible(resume.String()), policy.Legible(d.Reason))}
}
