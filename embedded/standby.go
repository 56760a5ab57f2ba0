package embedded

import (
	"context"
	"errors"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// How soon a standby finds out that nobody leads, and takes over (SPEC 19).
const (
	askEvery   = 300 * time.Millisecond
	askWithin  = time.Second             // a leader with much to do is slow to answer
	silentFor  = 1500 * time.Millisecond // and up to silentMore: not all at once
	silentMore = 500 * time.Millisecond
	// unanswered is how many questions in a row must have had no answer. A standby that stood
	// still itself misses an answer although the leader is there.
	unanswered = 3
	// entersEvery is how soon a standby that could not enter the log tries again.
	entersEvery = 300 * time.Millisecond
)

// leaderless waits until no other node leads any more, or until this one is wanted to
// lead; false if ctx ends before.
func (n *leadership) leaderless(ctx context.Context) bool {
	var entering sync.WaitGroup
	defer entering.Wait()
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	entering.Go(func() { n.enters(ctx) })
	heard, missed, patience := time.Now(), 0, n.scaled(silentFor+mathrand.N(silentMore))
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for n.ledger.Distrusted() == "" {
		select {
		case <-ctx.Done():
			return false
		case n.handed = <-n.wanted:
			return true
		case <-tick.C:
		}
		if n.twin.Load() {
			n.ledger.Distrust(ErrTwin.Error())
		}
		if leads, _ := n.otherLeads(ctx); leads {
			heard, missed = time.Now(), 0
		} else if missed++; missed >= unanswered && time.Since(heard) > patience {
			return ctx.Err() == nil
		}
	}
	return false
}

// enters has the leader record the results that earlier starts of the node left in the spool, and then
// this start itself. After that the node may dispatch (M5).
func (n *leadership) enters(ctx context.Context) {
	for replayed := false; ctx.Err() == nil; {
		if !replayed {
			replayed = n.sending.effects.Replay(ctx) == nil
		}
		if replayed && !n.twin.Load() && n.entersLog(ctx) {
			n.sending.settled()
			return
		}
		wait.For(ctx, entersEvery)
	}
}

// entersLog has the leader record this start of the node. A log of format 1 has no event for that: the
// node dispatches all the same, and is recorded after the upgrade.
func (n *leadership) entersLog(ctx context.Context) bool {
	if n.known.Load() {
		return true
	}
	if n.ledger.State().Format() < 2 {
		n.sending.settled()
		return false
	}
	err := n.do(ctx, aggregate.EnterStandby{Node: n.Name(), Incarnation: n.incarnation, Program: Program})
	var refusal *wire.Error
	if errors.As(err, &refusal) && refusal.Code == wire.NotDispatching {
		n.twin.Store(true)
	}
	return err == nil
}

// succeed takes the ledger over from a node that is silent, or that hands it over. If
// that fails this one stays a standby. It loads no files: they may be older than the rules in
// the log.
func (n *leadership) succeed(ctx context.Context) {
	handed := n.handed
	n.handed = nil
	l := n.newWriter(n.ledger.State().Branch())
	err := l.CatchUp(ctx)
	if errors.Is(err, eventlog.ErrUntrusted) {
		n.ledger.Distrust(err.Error())
	}
	if err != nil {
		n.opts.Logger.Warn("the ledger cannot be taken over", "error", err)
		return
	}
	writing := runs(l.Run)
	if err := n.openLedger(ctx, l, false); err != nil {
		n.opts.Logger.Warn("the ledger cannot be taken over", "error", err)
		writing.stop()
		return
	}
	n.ledger.takesOver(l)
	n.deciding.stop()
	n.deciding = writing
	n.taken.Store(true)
	if handed != nil {
		n.roster.Succeed(handed.From, handed.Taken)
	} else {
		n.roster.Leads(n.incarnation)
	}
	n.capacity.measureOnce(ctx)
	n.opts.Logger.Info("this node leads now")
}

// TakeOver makes this node the leader. Who leads hands over; who does not answer is
// succeeded all the same.
func (n *leadership) TakeOver(ctx context.Context) error {
	if n.ledger.writes() && (!n.shared() || !n.leads()) { // nobody can succeed it, or it is at its start
		return nil
	}
	if !n.ledger.writes() && n.asksToCede(ctx) && n.awaitLead(ctx, n.scaled(drainWithin+handOverWithin)) {
		return nil
	}
	return n.want(ctx, nil)
}

// want has this node take over, and waits until it leads. The request ends with the call: one that
// stayed would take the ledger from whoever leads after this node.
func (n *leadership) want(ctx context.Context, handed *wire.HandOver) error {
	if n.leads() && n.ledger.Distrusted() == "" { // it may have been succeeded, and not know yet
		last, err := n.log.Last(ctx)
		if err == nil {
			err = n.projection.AwaitPosition(ctx, events.Position{Seq: last})
		}
		if err != nil {
			return err
		}
	}
	for !n.leads() || n.leader() != n.incarnation {
		if ctx.Err() != nil || n.ledger.Distrusted() != "" {
			return isStandby()
		}
		select {
		case n.wanted <- handed:
			n.awaitLead(ctx, entersEvery) // and ask again, should the attempt fail
		case <-time.After(lookForSuccessor / 5):
		}
	}
	return nil
}

// awaitLead waits until this node leads, at most so long; false if it does not.
func (n *leadership) awaitLead(ctx context.Context, most time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for !n.leads() {
		if !wait.For(ctx, lookForSuccessor/5) || n.ledger.Distrusted() != "" {
			return false
		}
	}
	return true
}
