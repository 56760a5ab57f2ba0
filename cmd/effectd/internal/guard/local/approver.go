package local

import (
	"context"
	"net/http"
	"time"

	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// summonWait limits the wait for the console's answer.
const summonWait = time.Second

// An Approver implements guard.Approver for the person at this machine.
type Approver struct{ Node }

// Summon implements guard.Approver.
func (a Approver) Summon(ctx context.Context, x wire.Effect) bool {
	info, err := nodefile.Read(a.Dir)
	if err != nil || info.Console == "" {
		return false
	}
	trust, _ := info.TLS() // without it, no tab is found
	c := &http.Client{Timeout: summonWait, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	return console.IsShowingApprovals(ctx, c, info.LocalURL) || a.Env.BrowserFor(a.Dir).Open(info.Console+console.ApprovalPath(x.EffectID))
}

// Directions implements guard.Approver. They contain no invitation, because the agent could use it.
func (a Approver) Directions(x wire.Effect) string {
	info, err := nodefile.Read(a.Dir)
	switch {
	case err != nil || info.Console == "":
		return "Review the effect " + string(x.EffectID) + " in a terminal: " + a.command("pending")
	case len(info.Passkeys) == 0:
		return info.Console + console.ApprovalPath(x.EffectID) + "\nThat page needs a passkey. To register one, the user runs: " + a.command("user invite approver") +
			"\nThe user can also review the call in their own terminal: " + a.command("pending")
	}
	return info.Console + console.ApprovalPath(x.EffectID)
}
