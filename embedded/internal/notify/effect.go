package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	timeLayout = "2006-01-02 15:04 UTC"
	// maxResourceChars limits a resource in a message, so that a summary can show several.
	maxResourceChars = 200
)

// noticeForEvent returns the notice for an event. If it is too early to decide, it returns how long
// to wait before trying again instead. If the effect no longer needs attention, it returns nil and
// 0.
func (n *subscriber) noticeForEvent(ev *events.Event) (*Notice, time.Duration) {
	// The consumer may still deliver events that earlier settings selected.
	if !slices.Contains(n.triggers, ev.Type) {
		return nil, 0
	}
	if d, ok := ev.Data.(events.Paused); ok {
		return n.noticeForPause(ev, d), 0
	}
	if d, ok := ev.Data.(events.Settled); ok && d.Outcome != events.OutcomeNoEffect {
		return nil, 0
	}
	if d, ok := ev.Data.(events.Permitted); ok && d.Permit.Authorization.Kind != events.AuthorizationApproval {
		return nil, 0
	}
	if ev.Type == events.TypeAccessChanged || ev.Type == events.TypePasskeysChanged {
		return n.noticeForLostApprovals(ev)
	}
	s := n.State()
	e := s.Effect(ev.EffectID)
	var notice *Notice
	switch {
	case ev.Type == events.TypeContradicted: // reported at once, even if it has been closed since
		notice = &Notice{On: home.NotifyContradicted, Title: "An effect was contradicted",
			Text: fmt.Sprintf("New evidence contradicts the record of %s in tenant %s. The alarm stays open until an operator corrects or acknowledges the effect: %s", ev.Operation, ev.Tenant, ev.EffectID)}
	case s.Head().Time < ev.Time, e == nil && s.Unread() != nil: // The feed can be ahead of this node's state.
		return nil, minBackoff
	case e != nil:
		notice = n.describeEffect(s, e, ev.Type)
	}
	if notice == nil {
		return nil, 0
	}
	if notice.On == home.NotifyApproval || notice.On == home.NotifyUnknown {
		since := ev.Time
		if ev.Type == events.TypeApproved {
			since = e.CreatedAt
		}
		if left := time.Duration(n.MinAge) - n.Now().Sub(since); left > 0 {
			return nil, left
		}
	}
	notice.EffectID, notice.Operation, notice.At, notice.Link = ev.EffectID, ev.Operation, ev.Time, n.Link("/effects/"+string(ev.EffectID))
	if notice.On == home.NotifyRefused || notice.On == home.NotifyUnsent { // these can stand for an item
		notice.Text += describeNextStep(ev.Tenant, s.Verdict(ev.EffectID, aggregate.Conditions{}, n.Now()), e)
	}
	if n.Details && e != nil {
		n.addDetails(notice, e)
	}
	return notice, 0
}

// describeNextStep returns a line with the recommended remedy of a step, or "".
func describeNextStep(tenant events.Tenant, v *wire.StepVerdict, e *aggregate.Effect) string {
	if v == nil {
		return ""
	}
	if advice := attention.Advise(tenant, v, e); advice != "" {
		return "\nNext: " + advice
	}
	return ""
}

// noticeForLostApprovals is like [subscriber.noticeForEvent] for a change of users or keys. It reports
// the waiting effects with a signature that no longer counts, since their last message counted it.
func (n *subscriber) noticeForLostApprovals(ev *events.Event) (*Notice, time.Duration) {
	s, now := n.State(), n.Now()
	if s.Head().Time < ev.Time {
		return nil, minBackoff
	}
	var all []*Notice
	s.Longest(wire.StatePrepared, func(e *aggregate.Effect, _ events.Instant) bool {
		if len(e.Approvals) == 0 || now.Sub(e.CreatedAt) < time.Duration(n.MinAge) {
			return true
		}
		if x := s.View(e, now); x.State == wire.StatePrepared && len(x.ApprovedBy()) < len(e.Approvals) {
			if notice := n.describeEffect(s, e, events.TypeApproved); notice != nil {
				notice.Title = "An effect has lost an approval"
				notice.EffectID, notice.Operation, notice.At, notice.Link = e.ID, e.Operation(), ev.Time, n.Link("/effects/"+string(e.ID))
				all = append(all, notice)
				if n.Details {
					n.addDetails(notice, e)
				}
			}
		}
		return true
	})
	if len(all) == 0 {
		return nil, 0
	}
	return summarize(all, n.Link), 0
}

// describeEffect returns the kind, title and text of the notice for an effect that has had an event
// of the given type. It returns nil if the effect does not need this receiver's attention.
func (n *subscriber) describeEffect(s *aggregate.State, e *aggregate.Effect, event events.Type) *Notice {
	what := fmt.Sprintf("%s from %s", e.Operation(), e.Actor())
	switch {
	case (event == events.TypePrepared || event == events.TypeApproved) && e.State == wire.StatePrepared:
		return n.describeWaiting(s, e, what)
	case event == events.TypeUnknown && e.State == wire.StateUnknown && !s.IsGuardedToolError(e):
		text := fmt.Sprintf("The outcome of %s is unknown, and its budget stays reserved until the effect is settled: %s", what, e.ID)
		if warning := s.View(e, e.UpdatedAt).RunningWarning(); warning != "" {
			text += "; " + warning
		}
		return &Notice{On: home.NotifyUnknown, Title: "An effect may have happened", Text: text}
	}
	var notice *Notice
	if why := describeUnsent(s, e, event); why != "" && n.isEnabled(home.NotifyUnsent) && n.hasSigner(s, e) {
		notice = &Notice{On: home.NotifyUnsent, Title: "An approved effect was not sent", Text: fmt.Sprintf("%s was approved, but %s: %s", what, why, e.ID)}
	}
	if n.Groups != "" && event == events.TypeRefused && e.State == wire.StateRefused && e.Permit == nil && n.isEnabled(home.NotifyUnsent) && n.hasSigner(s, e) {
		notice = &Notice{On: home.NotifyUnsent, Title: "A partly approved effect was not sent",
			Text: fmt.Sprintf("%s ended without being sent (%s), before it had all of its approvals: %s", what, e.Refused.Reason, e.ID)}
	}
	// A receiver of both kinds gets one message, of the kind that earlier versions sent.
	if event == events.TypeRefused && e.State == wire.StateRefused && !isRequestedEnd(e.Refused.Reason) && n.isEnabled(home.NotifyRefused) {
		notice = cmp.Or(notice, &Notice{Title: "An effect was refused", Text: fmt.Sprintf("%s was refused (%s): %s", what, e.Refused.Reason, e.ID)})
		notice.On = home.NotifyRefused
	}
	return notice
}

// isRequestedEnd reports whether an attempt ended because its producer withdrew it, or an operator requested it again.
func isRequestedEnd(r events.Reason) bool {
	return r == events.ReasonWithdrawn || r == events.ReasonReissued
}

func (n *subscriber) describeWaiting(s *aggregate.State, e *aggregate.Effect, what string) *Notice {
	notice, needs := &Notice{On: home.NotifyApproval, Title: "An effect is awaiting approval"}, "needs approval"
	if n.Groups != "" && !slices.ContainsFunc(s.AwaitedApprovers(e, n.Now()), n.hasMember) {
		return nil
	}
	if p := s.View(e, n.Now()).Permit; p != nil && p.Approvals != nil && len(*p.Approvals) > 0 {
		notice.Title, needs = "An effect is awaiting another approval", fmt.Sprintf("has %d of %d approvals, and needs the rest", len(*p.Approvals), p.Needed)
	}
	notice.Text = fmt.Sprintf("%s %s by %s: %s", what, needs, s.Head().Clock.WallTime(e.ExpiresAt()).Time().Format(timeLayout), e.ID)
	return notice
}

// describeUnsent explains why an approved effect has not been sent, if the given event is the cause.
// It names only error codes, because a refusal's message can contain an amount or a resource.
func describeUnsent(s *aggregate.State, e *aggregate.Effect, event events.Type) string {
	switch {
	case e.Permit == nil || e.Permit.Authorization.Kind != events.AuthorizationApproval:
	case event == events.TypeSettled && isRoutineEnd(s, e):
	case event == events.TypePermitted && e.State == wire.StateAdmitted && s.PauseOf(e) != nil:
		return fmt.Sprintf("has not been sent (paused). The approval expires at %s, unless an operator resumes sending before then",
			s.Head().Clock.WallTime(e.ExpiresAt()).Time().Format(timeLayout))
	case event == events.TypeAdmissionRefused && e.State == wire.StatePermitted && e.NotAdmitted != nil:
		return fmt.Sprintf("has not been sent (%s). The approval expires at %s, unless the step is continued before then",
			e.NotAdmitted.Code, s.Head().Clock.WallTime(e.ExpiresAt()).Time().Format(timeLayout))
	case event == events.TypeRefused && e.State == wire.StateRefused:
		return fmt.Sprintf("ended without being sent (%s)", e.Refused.Reason)
	case event == events.TypeSettled && e.Settled != nil && e.Claim == nil:
		return fmt.Sprintf("ended without being sent (%s)", e.Settled.Reason)
	case event == events.TypeSettled && e.Settled != nil && e.Unknown == nil:
		return fmt.Sprintf("the attempt to send it had no effect (%s)", e.Settled.Reason)
	case event == events.TypeSettled && e.Settled != nil:
		return "its outcome was unknown, and evidence has now shown that it had no effect"
	}
	return ""
}

// isRoutineEnd reports whether the contract expects the way in which e was settled, or keeps trying its step.
func isRoutineEnd(s *aggregate.State, e *aggregate.Effect) bool {
	o, c := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion), &e.Prepared.Context
	if o == nil || e.Settled == nil {
		return false
	}
	isContinued := o.Contract.KeepTrying && s.LatestAttempt(e.Tenant, c.RunID, c.CausalID) != e.ID
	return isContinued || o.Contract.RuleIsExpected(e.Settled.Evidence.Rule)
}

// hasMember reports whether u belongs to one of the receiver's groups. Groups of the same name in
// different tenants are unrelated (invariant N7).
func (n *subscriber) hasMember(u events.User) bool {
	return slices.ContainsFunc(u.Groups, func(g string) bool { return slices.Contains(n.Groups.All(), string(u.Tenant)+"/"+g) })
}

// hasSigner reports whether a member of the receiver's groups has approved an effect. It is
// always true for a receiver without groups.
func (n *subscriber) hasSigner(s *aggregate.State, e *aggregate.Effect) bool {
	isMember := func(name events.Actor) bool {
		u, _ := s.User(name)
		return n.hasMember(u)
	}
	return n.Groups == "" || e.Permit != nil && isMember(e.Permit.Authorization.Approver) || slices.ContainsFunc(e.Approvals, func(a aggregate.Approval) bool { return isMember(a.Approver) })
}

// addDetails adds the amount and the resource. The resource comes last and stays on one line, so
// that it cannot pass for another part of the message.
func (n *subscriber) addDetails(notice *Notice, e *aggregate.Effect) {
	resource := []rune(e.Prepared.Binding.Resource)
	if len(resource) > maxResourceChars {
		resource = append(resource[:maxResourceChars], '…')
	}
	notice.Amount, notice.Resource = n.Units.FormatCost(e.Prepared.Binding.MaxCost), policy.Legible(string(resource))
	notice.Text += "\nAmount: " + notice.Amount + "\nResource: " + notice.Resource
}
