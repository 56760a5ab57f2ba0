package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file has the items for producers that are being refused. Their cause is the error code that the producer
// gets. They have no operation, because a name that is not registered must not become the label of a metric.

func compareRefusals(a, b Refusal) int {
	return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.actor(), b.actor()), cmp.Compare(a.TokenID, b.TokenID),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Version, b.Version))
}

func (b *builder) refusedItems() (all []Item) {
	groups := map[RefusalCause][]Refusal{}
	for _, x := range b.Refusals {
		if x.isOpen(b.state, b.Now) {
			groups[x.group()] = append(groups[x.group()], x)
		}
	}
	for group, refusals := range groups {
		all = append(all, b.describeRefusals(group, refusals))
	}
	return all
}

var refusalReasons = map[wire.Code]string{
	wire.Forbidden:        "the user has expired",
	wire.Unauthenticated:  "its token has expired or was removed",
	wire.UnknownOperation: "it requests an operation that is not registered",
}

func (b *builder) describeRefusals(group RefusalCause, refusals []Refusal) Item {
	item := Item{Tenant: group.Tenant, Producer: group.Principal,
		AttentionItem: wire.AttentionItem{Cause: wire.AttentionCause(group.Code), Since: aggregate.Never}}
	var causes []RefusalCause
	for _, x := range refusals {
		item.Count, item.Since = item.Count+x.Count, min(item.Since, x.Since)
		causes = append(causes, x.RefusalCause)
	}
	item.Summary = fmt.Sprintf("producer %s was refused %s, because %s", group.Principal, words.Count(item.Count, "time", "times"), refusalReasons[group.Code])
	item.Details = append(b.describeCauses(causes), "the ledger did not keep these requests, so the producer must repeat them")
	item.Choices = adviseOnRefusal(group)
	item.Remedy = item.Choices[0].Command
	return item
}

// describeCauses returns a clause for each different cause, up to a limit.
func (b *builder) describeCauses(causes []RefusalCause) (all []string) {
	for _, c := range causes {
		all = append(all, b.describeCause(c))
	}
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), maxRefusalsPerCause)]
}

func (b *builder) describeCause(c RefusalCause) string {
	user, _ := b.state.User(c.actor())
	token, hasToken := b.state.Token(c.TokenID)
	switch {
	case c.Code == wire.Forbidden:
		return fmt.Sprintf("user %s expired at %s", c.Principal, formatTime(b.state.Head().Clock.WallTime(user.ExpiresAt)))
	case c.Code == wire.UnknownOperation && c.Version != 0:
		return fmt.Sprintf("version %d of operation %s is not registered", c.Version, c.Operation)
	case c.Code == wire.UnknownOperation:
		return fmt.Sprintf("operation %s is not registered", c.Operation)
	case hasToken:
		return fmt.Sprintf("token %s expired at %s", c.TokenID, formatTime(token.ExpiresAt))
	case b.state.HasRemovedToken(c.TokenID):
		return fmt.Sprintf("token %s was removed", c.TokenID)
	}
	return fmt.Sprintf("token %s is no longer valid", c.TokenID)
}

func formatTime(wall events.Instant) string { return wall.Time().UTC().Format(time.RFC3339) }

var applyFiles = hint.New("policy apply", "")

// adviseOnRefusal returns the owner's remedy first.
func adviseOnRefusal(c RefusalCause) []choice {
	switch c.Code {
	case wire.Forbidden:
		return []choice{suggest("if the user is still needed, the owner can extend expires_at in users.yaml, and load it", applyFiles)}
	case wire.UnknownOperation:
		return []choice{suggest("the owner can add the operation's file to operations/, and load it", applyFiles),
			suggest("if the name is a mistake, see the registered ones", hint.New("operation list", ""))}
	}
	issue := hint.New("user token", "%s", c.Principal)
	if c.Tenant != home.DefaultTenant {
		issue = hint.New("user token", "--tenant %s %s", c.Tenant, c.Principal)
	}
	return []choice{suggest("if the program should still work, the owner can issue a new token for it", issue),
		suggest("list the refused requests", listDenials)}
}

// explainDenials returns the same causes and remedies for queued requests, whose denials are their item.
func (b *builder) explainDenials(denials []*wire.Denial) (details []string, choices []choice) {
	causes, remedies := map[RefusalCause]bool{}, map[wire.Code]choice{}
	for _, d := range denials {
		c := RefusalCause{Tenant: d.Tenant, Principal: d.Principal, Code: d.Code}
		if d.Code == wire.UnknownOperation {
			c.Operation = d.Operation
		}
		if !causes[c] && c.holds(b.state, b.Now) {
			causes[c], remedies[c.Code] = true, adviseOnRefusal(c)[0]
		}
	}
	for _, code := range slices.Sorted(maps.Keys(remedies)) {
		choices = append(choices, remedies[code])
	}
	return b.describeCauses(slices.Collect(maps.Keys(causes))), choices
}
