package console

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// unfinishedWork is what needs attention, apart from the unknown and contradicted effects, whose cards
// have their evidence.
type unfinishedWork struct {
	Items      []attentionItem
	Effects    []*wire.Effect // the newest, for a past state and for a role that cannot read the items
	Unlisted   int            // the further effects of a past state
	Restricted bool
	Unread     *wire.Error
}

type attentionItem struct {
	wire.AttentionItem
	Examples []*wire.Effect
}

// Only the first items have examples, because each needs a query.
const (
	maxItemsWithExamples = 4
	examplesPerItem      = 3
)

const causeQuota = wire.AttentionCause(wire.QuotaExceeded)

func hasOwnCard(cause wire.AttentionCause) bool {
	return cause == wire.AttentionUnknown || cause == wire.AttentionContradicted
}

func (v *userRequest) loadUnfinishedWork() (w unfinishedWork) {
	if v.past != nil {
		return v.pastUnfinishedWork()
	}
	if v.state().Format() < 6 {
		return w
	}
	r := wire.ListRequest{EffectFilter: wire.EffectFilter{Attention: true}}
	if !v.canUseVerb(wire.LedgerAttention) {
		w.Effects, w.Unread = v.latestEffects(r, effectsPerPage)
		w.Effects = slices.DeleteFunc(w.Effects, func(x *wire.Effect) bool { return x.Attention == nil || hasOwnCard(x.Attention.Cause) })
		w.Effects = w.Effects[:min(len(w.Effects), maxSummaryItems)]
		return w
	}
	a, refusal := call[*wire.Attention](v, wire.LedgerAttention, wire.EmptyRequest{})
	if refusal != nil {
		return unfinishedWork{Unread: refusal}
	}
	w.Restricted = a.Restricted
	for _, it := range a.Items {
		item := attentionItem{AttentionItem: it}
		if hasOwnCard(it.Cause) {
			continue
		}
		if item.HasEffects() && len(w.Items) < maxItemsWithExamples {
			r.Operation, r.Cause = it.Operation, it.Cause
			item.Examples, _ = v.latestEffects(r, min(int(it.Count), examplesPerItem)) // the linked list reports an error
		}
		w.Items = append(w.Items, item)
	}
	return w
}

// pastUnfinishedWork returns the work that needed attention, as far as the log records that. Before log
// format 6, it returns the steps that were not done.
func (v *userRequest) pastUnfinishedWork() (w unfinishedWork) {
	s, now := v.state(), v.now()
	add := func(x *wire.Effect) {
		if c := s.ConcernAt(x.EffectID, aggregate.Wait{}, now); c != nil {
			x.Attention = &wire.Concern{Cause: c.Cause, Since: c.Step.Since}
		} else if s.Format() < 6 && x.NotDone != nil {
			x.Attention = &wire.Concern{Cause: wire.AttentionCause(x.NotDone.Reason), Since: x.UpdatedAt}
		}
		if x.Attention != nil && !hasOwnCard(x.Attention.Cause) {
			w.Effects = append(w.Effects, x)
		}
	}
	s.EachEffect(func(e *aggregate.Effect) bool {
		mayNeedAttention := s.Format() < 6 || s.ConcernAt(e.ID, aggregate.Wait{}, now) != nil
		if mayNeedAttention && v.canSee(e) {
			add(s.View(e, now))
		}
		return true
	})
	s.EachCollectedNotDone(func(n *aggregate.NotDone) {
		if x := s.CollectedNotDoneView(n, now); x != nil && x.Tenant == v.who.Tenant {
			add(x)
		}
	})
	slices.SortFunc(w.Effects, func(a, b *wire.Effect) int { return cmp.Compare(b.EffectID, a.EffectID) })
	w.Unlisted = max(0, len(w.Effects)-effectsPerPage)
	w.Effects = w.Effects[:len(w.Effects)-w.Unlisted]
	return w
}

func (w unfinishedWork) count() (n int) {
	for _, item := range w.Items {
		n += max(1, int(item.Count)) // a queue that is out of service cannot be counted
	}
	return n
}

func (w unfinishedWork) isEmpty() bool {
	return len(w.Items)+len(w.Effects) == 0 && !w.Restricted && w.Unread == nil
}

// HasEffects reports whether the item's cause selects a list of effects.
func (i attentionItem) HasEffects() bool {
	return i.Count > 0 && i.Operation != "" && !i.Cause.IsDismissedAsItem() && i.Cause != wire.AttentionQueued && i.Cause != causeQuota
}

// URL returns the address of a page for the item's work.
func (i attentionItem) URL(path string) string {
	q := url.Values{"cause": {string(i.Cause)}, "operation": {string(i.Operation)}}
	if i.Absent != nil {
		q.Set("absent", strconv.FormatBool(*i.Absent))
	}
	return path + "?" + q.Encode()
}

// OffersRetry reports whether the given form of a retry is recommended for some of the item's work. The
// confirmation decides that for each effect.
func (i attentionItem) OffersRetry(replace bool) bool {
	return i.offers(wire.EffectRetry, replace)
}

// OffersDismissal is like [attentionItem.OffersRetry].
func (i attentionItem) OffersDismissal() bool {
	return i.offers(wire.EffectDismiss, false) || i.offers(wire.DenialDismiss, false)
}

func (i attentionItem) offers(verb wire.Verb, replace bool) bool {
	return slices.ContainsFunc(i.Choices, func(c wire.AttentionChoice) bool { return c.Verb == verb && c.Replace == replace })
}

// ListedChoices omits the list of the effects, to which the card links.
func (i attentionItem) ListedChoices() []wire.AttentionChoice {
	return slices.DeleteFunc(slices.Clone(i.Choices), func(c wire.AttentionChoice) bool { return c.Verb == wire.EffectList })
}
