package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// decisionCodes are the codes with which a person or a rule says no to a request. Whoever closed a task has not
// seen the requests that were still queued, or were published later.
var decisionCodes = []wire.Code{wire.PolicyDenied, wire.DuplicateEffect, wire.RunCancelled, wire.Revoked}

var listDenials = hint.New("denials", "")

func (r registry) scopeOfDenial(d *wire.Denial) scope {
	if d.Code == wire.UnknownOperation { // registering it later must not undo a dismissal
		return scope{tenant: d.Tenant}
	}
	return r.scope(d.Tenant, d.Operation)
}

// isOpen reports whether a denied request needs attention. Once it does not, it never does again.
func isOpen(s *aggregate.State, d *wire.Denial, in scope) bool {
	switch {
	case d.Time < s.Head().Format6At && !isOverdue(d), d.Time <= s.DenialsDismissedThrough(in.tenant, in.operation):
		return false
	case d.Superseded, d.Obsolete:
		return false
	case slices.Contains(decisionCodes, d.Code) && d.Replaces == "": // a refused correction leaves its step unfinished
		return false
	}
	step := s.Causal(d.Tenant, d.RunID, d.CausalID)
	if step == nil || step.Principal != d.Principal {
		return true
	}
	if d.RetryOf != "" && isQuotaDenial(d) { // the earlier attempt does not stand for a retry
		return !s.HasOutlived(step, d.Time) && !hasAttemptAfter(s, d)
	}
	if d.Replaces != "" && s.HasOutlived(step, d.Time) {
		return false
	}
	if outdated := cmp.Or(d.LatestAttempt, d.Replaces); outdated != "" {
		return !s.HasSuperseded(step, outdated)
	}
	return d.Code == wire.BindingMismatch && d.Field != "retry_of" // otherwise the effect stands for the request
}

func isCorrection(d *wire.Denial) bool { return d.Replaces != "" }

func isOverdue(d *wire.Denial) bool { return d.Code == wire.Expired && d.Field == "expires_at" }

func (b *builder) deniedItems() (all []Item) {
	registered, groups := newRegistry(b.state), map[scope][]*wire.Denial{}
	for _, d := range b.Denials {
		if in := registered.scopeOfDenial(d); isOpen(b.state, d, in) {
			groups[in] = append(groups[in], d)
		} else if b.Close != nil && b.state.Unread() == nil {
			b.Close(d)
		}
	}
	for in, denials := range groups {
		all = append(all, b.describeDenials(in, denials, countInTenant(groups, in.tenant) > 1))
	}
	return all
}

func countInTenant(groups map[scope][]*wire.Denial, t events.Tenant) (n int) {
	for in := range groups {
		if in.tenant == t {
			n++
		}
	}
	return n
}

// offerToDismissDenials states it if the command also selects the tenant's other denials, because no flag
// selects only those without a registered operation.
func offerToDismissDenials(in scope, hasOthers bool) choice {
	text, dismiss := onlySilence, hint.New("dismiss", "--cause denied --reason TEXT")
	if in.operation != "" {
		dismiss = dismiss.With("--operation %s", in.operation)
	} else if hasOthers {
		text = "once the other denied requests are dealt with, silence these and all of those"
	}
	return suggestVerb(wire.DenialDismiss, text, dismiss)
}

func (b *builder) describeDenials(in scope, denials []*wire.Denial, hasOthers bool) Item {
	item := Item{Tenant: in.tenant, AttentionItem: wire.AttentionItem{Cause: wire.AttentionDenied, Operation: in.operation,
		Count: int64(len(denials)), Since: aggregate.Never, Remedy: listDenials.String()}}
	codes := map[string]bool{}
	head, isBeforeGap := b.state.Head(), false
	for _, d := range denials {
		item.Since, item.Through, codes[string(d.Code)] = min(item.Since, d.Time), max(item.Through, d.Time), true
		if isOverdue(d) {
			item.IsOverdue = true
		}
		if head.Gap != nil && min(head.Clock.PastLedgerTime(d.QueuedAt, d.Time), d.Time) < head.Gap.Since {
			isBeforeGap = true
		}
	}
	item.Summary = fmt.Sprintf("%s %s (%s)", words.Count(len(denials), "queued request was", "queued requests were"),
		words.Cause(item.Cause), strings.Join(slices.Sorted(maps.Keys(codes)), ", "))
	if item.IsOverdue {
		item.Summary += "; a queued request expired before it was decided"
	}
	next, command := "its producer can correct such a request, and publish it again", hint.Command{}
	switch {
	case isBeforeGap:
		next = checkAfterGap
	case codes[string(wire.BindingMismatch)]:
		item.Details = []string{"a step that has a different request changes only if it is replaced"}
		next, command = "its producer can replace the request", hint.New("submit", "--replace ...")
	case !slices.ContainsFunc(denials, func(d *wire.Denial) bool { return !isQuotaDenial(d) }):
		next = "" // see [builder.explainQuotaDenials]
	case len(codes) == 1 && codes[string(wire.LimitExceeded)] && !slices.ContainsFunc(denials, isCorrection):
		next = "if such a request is wanted, its producer can publish it again once the limit has room"
	case item.IsOverdue:
		next = "only its producer can publish it again"
	case slices.ContainsFunc(denials, isCorrection):
		item.Details = []string{`a correction needs --replace (in a message, "replaces") again`}
	}
	causes, remedies := b.explainDenials(denials)
	tasks, amendments := b.explainQuotaDenials(denials, isBeforeGap)
	item.Details, item.Choices = slices.Concat(item.Details, causes, tasks), slices.Concat(remedies, amendments)
	if next != "" {
		item.Choices = append(item.Choices, suggest(next, command))
	}
	item.Choices = append(item.Choices, offerToDismissDenials(in, hasOthers), suggest("list the requests", listDenials))
	return item
}

// IsOpenDenial reports whether the denial of a queued request needs attention.
func IsOpenDenial(s *aggregate.State, d *wire.Denial) bool {
	return isOpen(s, d, newRegistry(s).scopeOfDenial(d))
}
