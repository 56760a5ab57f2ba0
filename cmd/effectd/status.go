package main

import (
	"strings"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// printVerdict prints why a node does not write, and nothing if it may.
func printVerdict(p *page, v embedded.Verdict) {
	if !v.MayWrite() {
		p.Field("trusted", "NO: "+v.Reason)
		p.Field("cause", string(v.Cause))
		printChoices(p, v)
	}
}

// printChoices prints the remedies of a verdict.
func printChoices(p *page, v embedded.Verdict) {
	for _, choice := range v.Choices() {
		p.Field("remedy", choice)
	}
}

// printPauses adds a line to p for each pause, showing its scope, who created it, when and why.
func printPauses(p *page, label string, pauses []wire.Pause, now time.Time) {
	for _, x := range pauses {
		p.Field(label, x.Describe()+", paused by "+string(x.By)+" at "+formatTime(x.Since, now)+": "+x.Reason)
	}
}

// describeRole returns a user's role, followed by the user's groups if there are any. For example,
// it returns "approver (finance)".
func describeRole(u events.User) string {
	if len(u.Groups) == 0 {
		return string(u.Role)
	}
	return string(u.Role) + " (" + strings.Join(u.Groups, ", ") + ")"
}
