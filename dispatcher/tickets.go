package dispatcher

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file turns the ledger's admitted effects into the scheduler's tickets.

// enqueueAdmittedEffects queues every admitted effect in the ledger's current state. This ensures
// that those effects are sent even if the log consumer does not deliver their entries again.
func (d *Dispatcher) enqueueAdmittedEffects() {
	d.afterLeadersTurn(func() { d.LookAfter(math.MaxInt64) })
}

// LookAfter queues the effects that were admitted before the given time and have not been claimed
// yet, and the later ones of their groups. A new leader calls it for the effects that it left to its predecessor.
func (d *Dispatcher) LookAfter(before events.Instant) {
	if !d.active.Load() {
		return
	}
	state := d.ledger.State()
	isSelected := func(e *aggregate.Effect) bool { return e.UpdatedAt < before }
	groups := d.groupTickets(state, isSelected)
	for i := range groups {
		groups[i].Rewinds = before == math.MaxInt64
	}
	var ungrouped []*aggregate.Effect
	state.EachUngrouped(func(e *aggregate.Effect) {
		if isSelected(e) && !d.scheduler.HasUndelayed(e.ID) {
			ungrouped = append(ungrouped, e)
		}
	})
	d.scheduler.AddAll(groups, d.effectTickets(state, ungrouped))
}

// enqueueDelivered queues the effects of a delivered entry. If one is paced, the leader also queues the
// paced effects admitted since `from`, which it would overtake if it has just taken over. The
// result is the next `from`.
func (d *Dispatcher) enqueueDelivered(s *aggregate.State, effects []*aggregate.Effect, from events.Instant) events.Instant {
	if !d.isLeader() {
		d.helpWith(s, effects)
		return 0
	}
	var groups []scheduler.Group
	isWaitingPaced := func(e *aggregate.Effect) bool { return isClaimable(s, e) && isPaced(s, e) }
	if slices.ContainsFunc(effects, isWaitingPaced) {
		if from == 0 {
			groups = d.groupTickets(s, isWaitingPaced)
		}
		s.AdmittedInMemorySince(from, func(e *aggregate.Effect, since events.Instant) bool {
			from = since
			if !d.scheduler.Has(e.ID) && isPaced(s, e) {
				effects = append(effects, e)
			}
			return true
		})
	}
	d.scheduler.AddAll(groups, d.effectTickets(s, effects))
	return from
}

// enqueue queues those of the effects that this process may send. s must be the caller's own view of a state, so
// that it shows whether one of the effects could not be read.
func (d *Dispatcher) enqueue(s *aggregate.State, effects ...*aggregate.Effect) {
	d.scheduler.Add(d.effectTickets(s, effects)...)
	d.enqueueUnread(s)
}

// enqueueUnread queues the effects that could not be read from s. They are evicted, so their groups cover them.
func (d *Dispatcher) enqueueUnread(s *aggregate.State) {
	if s.Unread() != nil {
		d.enqueueAdmittedEffects()
	}
}

func isClaimable(s *aggregate.State, e *aggregate.Effect) bool {
	return e != nil && e.State == wire.StateAdmitted && !e.IsCall() && s.PauseOf(e) == nil
}

// mayQueue reports whether e is admitted, not paused or withheld, and for this process to send.
func (d *Dispatcher) mayQueue(s *aggregate.State, e *aggregate.Effect) bool {
	if !isClaimable(s, e) || d.cfg.Withholds(s, e) {
		return false
	}
	return d.isLeader() || canHelpWith(s, e)
}

// effectTickets returns the tickets of the effects that may be queued. It leaves delayed attempts to the leader.
func (d *Dispatcher) effectTickets(s *aggregate.State, effects []*aggregate.Effect) (tickets []scheduler.Ticket) {
	for _, e := range effects {
		if !d.mayQueue(s, e) {
			continue
		}
		if ticket := d.newDelayedTicket(s, e); ticket.NotBefore.IsZero() || d.isLeader() {
			tickets = append(tickets, ticket)
		}
	}
	return tickets
}

// groupTickets returns the tickets of the selected groups that may be queued.
func (d *Dispatcher) groupTickets(s *aggregate.State, isSelected func(standIn *aggregate.Effect) bool) (tickets []scheduler.Group) {
	exists := map[string]bool{}
	for _, g := range s.BacklogGroups() {
		exists[g.ID] = true
		if isSelected(g.Effect) && d.mayQueue(s, g.Effect) {
			tickets = append(tickets, scheduler.Group{Ticket: d.newDelayedTicket(s, g.Effect), Last: g.Last})
		}
	}
	d.scheduler.ForgetOtherGroups(exists)
	return tickets
}

// newTicket returns the [scheduler.Ticket] that the scheduler uses to queue an admitted effect.
func newTicket(s *aggregate.State, e *aggregate.Effect) scheduler.Ticket {
	b := &e.Prepared.Binding
	ticket := scheduler.Ticket{ID: e.ID, Group: s.BacklogGroupOf(e), Operation: b.Operation, Tenant: e.Tenant, Principal: e.Principal, Task: b.TaskID, Slots: 1}
	ticket.Route, ticket.Resource, ticket.Admission = routeOf(s, e), b.Resource, e.Admission.Position
	if o := s.Operation(b.Operation, b.OperationVersion); o != nil {
		ticket.Slots, ticket.IsPaced = max(1, o.Contract.Concurrency), s.PacingOf(o.Contract).IsPaced
	}
	return ticket
}

func routeOf(s *aggregate.State, e *aggregate.Effect) scheduler.Route {
	r := scheduler.Route{Version: e.Prepared.Binding.OperationVersion}
	if e.Permit != nil {
		r.Credential = e.Permit.CredentialSHA256
	}
	if o := s.Operation(e.Operation(), r.Version); o != nil && o.Contract.Kind == operation.KindNATS {
		r.Tenant = e.Tenant
	}
	return r
}

// newDelayedTicket is like newTicket, and adds the attempt's own delay.
func (d *Dispatcher) newDelayedTicket(s *aggregate.State, e *aggregate.Effect) scheduler.Ticket {
	ticket := newTicket(s, e)
	d.setDelay(&ticket, s, e)
	return ticket
}

func (d *Dispatcher) setDelay(ticket *scheduler.Ticket, s *aggregate.State, e *aggregate.Effect) {
	ticket.NotBefore, ticket.DelayedUntil, ticket.ResumedIn = time.Time{}, s.NotBefore(e), events.Position{}
	if r := e.Prepared.Binding.Retry; r != nil && r.DelayMS > 0 && ticket.DelayedUntil == 0 {
		ticket.ResumedIn = s.Head().Resumed[string(e.Tenant)+"/"+string(e.Operation())]
	}
	if delay := d.remainingDelay(s, e); delay > 0 {
		ticket.NotBefore = d.cfg.Now().Add(delay)
	}
}

// remainingDelay returns how long the ledger's own attempt must still wait (invariant D14).
func (d *Dispatcher) remainingDelay(s *aggregate.State, e *aggregate.Effect) time.Duration {
	if until := s.NotBefore(e); until != 0 {
		return until.Sub(d.ledgerTime(d.cfg.Now()))
	}
	return 0
}

// hasEnded reports whether the state proves that a queued effect will never be sent.
func (d *Dispatcher) hasEnded(ticket scheduler.Ticket) bool {
	s := d.ledger.State().Reading()
	if e := s.Effect(ticket.ID); e != nil {
		return e.State.Terminal()
	}
	return s.Unread() == nil && s.Seq() >= ticket.Admission.Seq // it has been collected
}

var errStateBehind = errors.New("this node has not applied the admission yet")

// readRange implements [scheduler.RangeReader]. It reads only the first record, which stands for the group.
func (d *Dispatcher) readRange(group string, first, last events.Position, f func(scheduler.Ticket) bool) error {
	s := d.ledger.State().Reading()
	if s.Seq() < last.Seq {
		return errStateBehind
	}
	var like aggregate.Effect
	var ticket scheduler.Ticket
	for item := range s.BacklogItems(group, first, last) {
		if like.ID == "" {
			e := s.Effect(item.EffectID)
			if e == nil {
				break
			}
			if !d.mayQueue(s, e) {
				return scheduler.ErrNotSendable
			}
			like, ticket = *e, newTicket(s, e)
		}
		ticket.ID, ticket.Resource, ticket.Admission = item.EffectID, item.Resource, item.Admission
		like.CreatedAt, like.PreparedIn = item.CreatedAt, item.Admission
		d.setDelay(&ticket, s, &like)
		if !f(ticket) {
			break
		}
	}
	if err := s.Unread(); err != nil {
		d.sends.Go(func() { d.reportUnread(err) })
		return err
	}
	return nil
}

// reportUnread logs a failed read of a waiting effect. It then submits a command, because only that makes an idle
// writer use the store once it has been repaired.
func (d *Dispatcher) reportUnread(err error) {
	d.cfg.Logger.Warn("cannot read the record of a waiting effect; leaving the effect unclaimed and retrying later", "error", err)
	_, _ = d.ledger.Do(d.intake, events.SystemActor, aggregate.ReadBarrier{}) // after a failure, so does the next read
}
