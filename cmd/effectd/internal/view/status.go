package view

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// PrintVerdict prints why a node does not write, and nothing if it may.
func PrintVerdict(p *cli.Page, v trust.Verdict) {
	if !v.MayWrite() {
		p.Field("trusted", "NO: "+v.Reason)
		p.Field("cause", string(v.Cause))
		PrintChoices(p, v)
	}
}

// PrintChoices prints the remedies of a verdict.
func PrintChoices(p *cli.Page, v trust.Verdict) {
	for _, choice := range v.Choices() {
		p.Field("remedy", choice)
	}
}

// PrintPauses adds a line to p for each pause, showing its scope, who created it, when and why.
func PrintPauses(p *cli.Page, label string, pauses []wire.Pause, now time.Time) {
	for _, x := range pauses {
		p.Field(label, x.Describe()+", paused by "+string(x.By)+" at "+cli.FormatTime(x.Since, now)+": "+x.Reason)
	}
}

// DescribeRole returns a user's role, followed by the user's groups if there are any. For example,
// it returns "approver (finance)".
func DescribeRole(u events.User) string {
	if len(u.Groups) == 0 {
		return string(u.Role)
	}
	return string(u.Role) + " (" + strings.Join(u.Groups, ", ") + ")"
}

// PrintUsersAndTasks prints the users of a replayed state, and then each tenant's tree of tasks.
func PrintUsersAndTasks(p *cli.Page, users []events.User, tasks []wire.TenantTask, now time.Time) {
	label := "users"
	for _, u := range users {
		p.Row(label, string(events.ActorOf(u.Tenant, u.Principal))+", "+DescribeRole(u))
		label = ""
	}
	byTenant := map[events.Tenant][]wire.Task{}
	for _, t := range tasks {
		byTenant[t.Tenant] = append(byTenant[t.Tenant], t.Task)
	}
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		p.Line("")
		if tenant != home.DefaultTenant {
			p.Line("Tenant " + string(tenant))
		}
		PrintTaskTree(p, byTenant[tenant], now)
	}
}
