package embedded

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	lookForSuccessor = 100 * time.Millisecond // how soon a leader that was succeeded steps down
	// unclaimedFor is how long an admitted effect may wait for the node that it was
	// delivered to, before the leader looks after it.
	unclaimedFor = 3 * time.Second
)

// running is work that goes on until it is stopped.
type running struct {
	end  context.CancelFunc
	over chan struct{}
}

func runs(work func(context.Context) error) *running {
	ctx, end := context.WithCancel(context.Background())
	r := &running{end: end, over: make(chan struct{})}
	go func() { defer close(r.over); _ = work(ctx) }() // what ends it early is distrust, noted there
	return r
}

func (r *running) stop() {
	r.end()
	<-r.over
}

func (n *leadership) newWriter(s *aggregate.State) *ledger.Ledger {
	return ledger.New(ledger.Config{Writer: n.incarnation, Read: now, Entropy: rand.Reader, Shared: n.shared(), AnswerTimeout: n.answerTimeout(),
		Full: n.capacity.full, Capacity: n.capacity.inLog, Snapshot: n.projection.Snapshot, Logger: n.opts.Logger}, watched{n.log, n.store}, s)
}

// answerTimeout is how long a principal waits for a decision. With several nodes and
// servers it has an answer before stock clients give up, whatever happens to the log.
func (n *leadership) answerTimeout() time.Duration {
	if n.shared() {
		return n.scaled(wire.DefaultWait - time.Second)
	}
	return 0
}

func (n *leadership) newRemote(s *aggregate.State) *peer.Remote {
	return peer.NewRemote(peer.Config{Snapshot: n.projection.Snapshot, Logger: n.opts.Logger}, n.connections.ledger, n.log, s)
}

// leadership has this node follow the one that leads, take over from it, lead, and step down (M9).
type leadership struct {
	*self
	files    *ownerFiles
	capacity *capacity
	sending  *sending
	deciding *running            // the own writer, or the fold of another's
	wanted   chan *wire.HandOver // is sent to while this node is to take over; nil: from nobody
	handed   *wire.HandOver      // what the former leader has left to this node
	handing  sync.Mutex          // held while this node hands over
}

// newLeadership finds out who decides from now on. Why the log is not trusted, if it is not, stays:
// then nothing is decided.
func newLeadership(ctx context.Context, files *ownerFiles, sending *sending, distrust error) *leadership {
	n := &leadership{self: files.self, files: files, capacity: files.capacity, sending: sending, wanted: make(chan *wire.HandOver)}
	state := n.projection.State().Branch()
	if distrust == nil && n.shared() && n.findsLeader(ctx) {
		n.ledger.other.Store(n.newRemote(state))
	} else {
		n.ledger.own.Store(n.newWriter(state))
	}
	if distrust != nil {
		n.ledger.Distrust(distrust.Error())
	}
	return n
}

// decide has the own writer decide, or follows another's.
func (n *leadership) decide() {
	if l := n.ledger.own.Load(); l != nil {
		n.deciding = runs(l.Run)
	} else {
		n.deciding = runs(n.ledger.other.Load().Run)
	}
}

// takePart has this node lead while no other does, and be a standby while one does,
// until ctx ends. The duties are a leader's, beside those of this type. It returns when they have ended.
func (n *leadership) takePart(ctx context.Context, duties []func(context.Context)) {
	for ctx.Err() == nil {
		switch {
		case n.ledger.Distrusted() != "":
			<-ctx.Done()
		case !n.ledger.writes():
			if n.leaderless(ctx) {
				n.succeed(ctx)
			}
		default:
			n.lead(ctx, duties)
			if ctx.Err() == nil && n.ledger.Distrusted() == "" {
				n.stepDown()
			}
		}
	}
}

// lead does what the leader does, until ctx ends, another node has taken over, or the
// log is not trusted.
func (n *leadership) lead(ctx context.Context, duties []func(context.Context)) {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	if !n.takenOver(ctx) {
		return
	}
	if n.shared() {
		work.Go(func() { n.tellAlive(ctx) })
	}
	if !n.sending.settleEarlierLives(ctx) {
		return
	}
	n.sending.settled()
	if n.shared() {
		duties = append(slices.Clip(duties), n.lookAfter, n.files.followUsers)
	}
	for _, duty := range append(slices.Clip(duties), n.sweep, n.answerPeers) {
		work.Go(func() { duty(ctx) })
	}
	n.succeeded(ctx)
}

// sweep records what time has ended.
func (n *leadership) sweep(ctx context.Context) {
	_ = n.ledger.own.Load().Sweep(ctx, 250*time.Millisecond) // what ends it early is distrust, noted there
}

func (n *leadership) tellAlive(ctx context.Context) {
	alive := wire.AliveReply{Node: n.home.Node(n.config), Incarnation: n.incarnation}
	if err := peer.Alive(ctx, n.connections.ledger, n.home.LedgerID(), alive); err != nil {
		n.opts.Logger.Error("other nodes are not told who leads", "error", err)
	}
}

// lookAfter dispatches what another node was given and did not claim: it may have
// ended before.
func (n *leadership) lookAfter(ctx context.Context) {
	for wait.For(ctx, time.Second) {
		_ = n.sending.endOrphans(ctx) // of a standby that has begun anew; else the next time
		n.sending.effects.LookAfter(n.ledger.instant().Add(-unclaimedFor))
	}
}

// succeeded waits until another node has taken the ledger over, ctx ends, or the log
// is not trusted.
func (n *leadership) succeeded(ctx context.Context) {
	for n.ledger.Distrusted() == "" && wait.For(ctx, lookForSuccessor) {
		switch head, life := n.projection.State().Head(), *n.life.Load(); {
		case !n.shared(), head.Writer().Incarnation == n.incarnation:
		case head.Nodes[n.Name()].Follows(life): // who began at the same time heard nobody
			n.ledger.Distrust(ErrTwin.Error())
		case head.Writer().Follows(life):
			n.opts.Logger.Info("another node has taken the ledger over: this one is a standby", "leader", head.Writer().Incarnation)
			return
		}
	}
}

// stepDown has another node decide from now on. What this one sends goes on, and so does
// what it answers.
func (n *leadership) stepDown() {
	n.roster.Leads(n.ledger.State().Head().Writer().Incarnation)
	n.hearsLeader()
	n.taken.Store(false)
	remote := n.newRemote(n.ledger.own.Load().State().Branch())
	n.ledger.stepsDown(remote)
	n.deciding.stop() // answers what waits
	n.deciding = runs(remote.Run)
}
