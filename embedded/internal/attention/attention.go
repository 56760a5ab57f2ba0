// Package attention lists the work that needs attention. The API, the status, the metrics and the
// notifications all use [Sources.Report].
//
// An item has a summary, details and choices. These files decide what it names:
//
//	holds.go         the tasks, runs and resources whose sends fail
//	quota.go         the largest group of effects that fills a producer's quota
//	quotadenials.go  the tasks whose queued requests were denied at a full quota
//	queued.go        the pause, the full quota or storage, or the correction that stops a queue
//	denied.go        the denied requests, and an expired user or an unregistered operation behind them
//	refused.go       the tokens or operations for which a producer's direct requests are refused
//	sentkeys.go      the keys that were sent during a gap, and that no effect accounts for
package attention

import (
	"cmp"
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Sources are the places in which a node can have work. Only Projection and Now are required.
type Sources struct {
	Projection *projector.Projection
	Now        events.Instant
	// Waits tells why admitted effects wait, and Fingerprint with which secrets they would be sent.
	Waits       func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait
	Fingerprint func(*operation.Contract) events.Digest
	// Credential, if set, returns the fingerprint of the secrets with which an effect would be resubmitted,
	// or "" if that is not known.
	Credential func(events.EffectID) events.Digest
	// Holds returns the first page of the caller's holds of an operation. Without it, no item names
	// the work to set aside.
	Holds func(context.Context, events.OperationName) (*HoldPage, error)
	// InvalidCertificate, if set, tells why a contract's client certificate cannot be used, or returns "".
	InvalidCertificate func(*operation.Contract) string
	// Concurrency, if set, tells how a higher `concurrency` would send an operation's backlog in time.
	Concurrency    func(s *aggregate.State, name events.OperationName, file string, now events.Instant) []wire.AttentionChoice
	OperationFiles func() (contracts, others []string, err error)
	Units          words.Units
	// Denials are the retained denials of queued requests. Close is called for those that will never count.
	Denials []*wire.Denial
	Close   func(*wire.Denial)
	Losses  []Loss
	Stuck   []Stuck
	// Refusals are those of all nodes.
	Refusals []Refusal
	// LowStorage describes the storage that may have no room for a new effect, or is "".
	LowStorage string
}

// An Item is a [wire.AttentionItem] of one tenant. Its message has no text of a service, and in the owner's
// report no amounts.
type Item struct {
	wire.AttentionItem
	Tenant    events.Tenant
	Producer  events.Principal  // set if the item is about a producer's refusals, and has no operation
	IsDropped bool              // all of its effects count as dropped steps
	IsOverdue bool              // some of its requests expired in the queue
	Samples   []events.EffectID // some of its effects
	// IsRunnable is set if Remedy continues its effects, and does not only list them.
	IsRunnable bool
	HasQuota   bool // it reports a full quota
	// IsThrottled is set if its effects wait because the service throttles most resources.
	IsThrottled bool
	risks       []string // of the recommended choices
	resources   string   // the detail that names its resources
}

type choice = wire.AttentionChoice

// suggest returns a choice with a command. The wire has it as text, to which the reader's client adds its flags.
func suggest(text string, c hint.Command) choice { return choice{Text: text, Command: c.String()} }

// suggestVerb is like [suggest] for a command that acts on the item's own work.
func suggestVerb(verb wire.Verb, text string, c hint.Command) choice {
	return choice{Text: text, Command: c.String(), Verb: verb}
}

// composeMessage joins the item's parts, without the choice that lists the effects. It adds the risks,
// because a program sees no prompt.
func (i *Item) composeMessage() {
	i.Details = dropEmpty(i.Details)
	parts := append([]string{i.Summary}, i.Details...)
	for _, c := range i.Choices {
		if c.Command == "" {
			parts = append(parts, c.Text)
		} else if c.Verb != wire.EffectList {
			parts = append(parts, c.Text+": "+c.Command)
		}
	}
	i.Message = joinClauses(append(parts, i.risks...))
}

// Subject names what the item is about, as the start of a line.
func (i Item) Subject() string {
	if i.Producer != "" {
		return string(i.Cause)
	}
	return cmp.Or(string(i.Operation), "no registered operation")
}

// DescribeAmounts returns the item's amounts and those of its corrections, or "" if it has neither.
func (i Item) DescribeAmounts(units words.Units) string {
	switch {
	case len(i.Corrected) > 0 && !words.IsSameCost(i.Amounts, i.Corrected):
		return words.SupersededAmounts(units.FormatCost(i.Amounts), units.FormatCost(i.Corrected))
	case words.IsFree(i.Amounts):
		return ""
	}
	return units.FormatCost(i.Amounts)
}

// A Report is everything that needs the attention of one reader.
type Report struct {
	Items      []Item // sorted by tenant, operation and cause
	Losses     []Loss
	Restricted bool // see [wire.Attention]
	Position   events.Position
}

// Report returns what an operator or auditor may see, or everything if the caller is nil. It is empty before
// log format 6. After an error, it contains what is known.
func (x Sources) Report(ctx context.Context, c *aggregate.Caller) (Report, error) {
	if x.Projection.State().Format() < 6 {
		return Report{}, nil
	}
	groups, s, err := x.Projection.Concerns(ctx, c, x.Waits)
	b := &builder{Sources: x, state: s, caller: c, namesResources: c != nil, report: Report{Position: s.Head().Last},
		coverage: map[versionKey]policy.Coverage{}, demands: map[events.Tenant]demand{}}
	for _, g := range groups {
		if g.Cause == "" {
			b.report.Restricted = true
		} else {
			a := b.newAdvice(g)
			a.absent = selectAbsent(g, groups)
			b.groups = append(b.groups, a)
		}
	}
	for _, a := range b.groups {
		b.report.Items = append(b.report.Items, b.describeEffects(a))
	}
	b.explainFailures(ctx)
	b.fullQuotas = b.findFullQuotas(c)
	b.addQuotaItems()
	denied := b.deniedItems()
	keys, keysErr := b.keyItems()
	for _, item := range slices.Concat(b.queuedItems(), denied, b.refusedItems(), keys) {
		if b.maySeeRequests(c, scope{item.Tenant, item.Operation}) {
			b.report.Items = append(b.report.Items, item)
		}
	}
	for _, l := range x.Losses {
		if l.isReported(s, x.Now, denied) && b.maySeeRequests(c, scope{l.Tenant, l.Operation}) {
			b.report.Losses = append(b.report.Losses, l)
		}
	}
	for i := range b.report.Items {
		b.report.Items[i].composeMessage()
	}
	slices.SortStableFunc(b.report.Items, func(a, b Item) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Cause, b.Cause),
			cmp.Compare(a.Producer, b.Producer))
	})
	return b.report, cmp.Or(err, keysErr, s.Unread())
}

// Reply returns the reply to `ledger.attention`.
func (r Report) Reply() *wire.Attention {
	reply := &wire.Attention{Items: []wire.AttentionItem{}, Restricted: r.Restricted, Position: r.Position}
	for _, item := range r.Items {
		reply.Items = append(reply.Items, item.AttentionItem)
	}
	return reply
}

// A builder is one call of [Sources.Report].
type builder struct {
	Sources
	state  *aggregate.State
	caller *aggregate.Caller // nil for the owner
	report Report
	// namesResources is false for the owner's report, which also goes to notifications and health checks.
	namesResources bool
	groups         []groupAdvice
	demands        map[events.Tenant]demand
	fullQuotas     []fullQuota
	coverage       map[versionKey]policy.Coverage // what the caller may observe

	resubmissions []Resubmission
	hasSearched   bool // for the resubmissions
}

// A scope groups requests. Its operation is empty for all names that are not registered.
type scope struct {
	tenant    events.Tenant
	operation events.OperationName
}

// A registry has the newest version of each operation.
type registry map[events.OperationName]int64

func newRegistry(s *aggregate.State) registry {
	r := registry{}
	for _, o := range s.Operations() {
		r[o.Contract.Name] = max(r[o.Contract.Name], o.Contract.Version)
	}
	return r
}

func (r registry) scope(t events.Tenant, name events.OperationName) scope {
	if r[name] == 0 {
		name = ""
	}
	return scope{t, name}
}

// maySeeRequests reports whether the caller may count requests that have no effect, by the same rule as
// `denial.dismiss`. It marks the report if the policy hides them.
func (b *builder) maySeeRequests(c *aggregate.Caller, of scope) bool {
	if c == nil || c.Tenant != of.tenant {
		return c == nil
	}
	user, _ := b.state.User(c.Actor())
	isHidden := b.state.Observable(user, of.operation, newRegistry(b.state)[of.operation], "") == policy.CoversNone
	b.report.Restricted = b.report.Restricted || isHidden
	return !isHidden
}
