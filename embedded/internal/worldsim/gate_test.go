package worldsim

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A gate passes work from the node's goroutines to the driver. The driver takes the arrivals in the
// order of their names, so a run does not depend on how the goroutines were scheduled.
type gate struct {
	mu       sync.Mutex
	arrivals []arrival
	posted   chan struct{} // signals that there may be arrivals
	closed   chan struct{} // closed when the node stops
}

type arrival struct {
	name   string
	handle func() // called by the driver
}

func (g *gate) post(name string, handle func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.arrivals = append(g.arrivals, arrival{name, handle})
	select {
	case g.posted <- struct{}{}:
	default:
	}
}

// await blocks the driver for d, or until one of the node's timers sends a goroutine to the gate.
func (g *gate) await(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-g.posted:
	}
}

func (g *gate) takeArrivals() []arrival {
	g.mu.Lock()
	defer g.mu.Unlock()
	taken := g.arrivals
	g.arrivals = nil
	slices.SortFunc(taken, func(a, b arrival) int { return cmp.Compare(a.name, b.name) })
	return taken
}

// callerKey is the context key for the name that distinguishes concurrent callers at the gate.
type callerKey struct{}

// waitForTurn blocks one of the node's goroutines until the driver lets it continue, which a slow
// node delays. It reports false if the node has stopped.
func (n *node) waitForTurn(ctx context.Context, name string) bool {
	turn := make(chan struct{})
	n.gate.post(fmt.Sprint(name, ctx.Value(callerKey{})), func() {
		var delay time.Duration
		if n.w.strikes(slowNode) {
			delay = n.w.upTo(pick(n.w, time.Second, time.Second, 6*time.Second))
		}
		if delay > 3*time.Second && n.w.chance(0.2) { // a watchdog kills the node before it recovers
			n.w.after(delay, func() {
				if n.stoppedAt.IsZero() {
					n.w.restart()
				}
			})
		}
		n.waiting++
		n.w.after(delay, func() {
			n.waiting--
			close(turn)
		})
	})
	select {
	case <-turn:
		return ctx.Err() == nil
	case <-n.gate.closed:
		return false
	}
}

// A gatedLedger is the writer as the node's own goroutines see it.
type gatedLedger struct {
	*ledger.Ledger
	n *node
}

func (l gatedLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	name := commandName(c)
	if id := reflect.ValueOf(c).FieldByName("EffectID"); id.IsValid() {
		name += id.String()
	}
	if !l.n.isStarting.Load() && !l.n.waitForTurn(ctx, name) {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "nothing was written")
	}
	l.n.gate.post("", func() { l.n.w.commands[commandName(c)] = true })
	outcome, err := l.Ledger.Do(context.WithoutCancel(ctx), who, c)
	if !l.n.isStarting.Load() {
		l.n.waitForReaders(ctx, name)
	}
	return outcome, err
}

// waitForReaders blocks a command's caller until the rest of the node is idle. Otherwise, the caller
// would race with the goroutines that react to the command's entry. No time passes.
func (n *node) waitForReaders(ctx context.Context, name string) {
	turn := make(chan struct{})
	n.gate.post(fmt.Sprint("reply to ", name, ctx.Value(callerKey{})), func() {
		n.w.after(0, func() { close(turn) })
	})
	select {
	case <-turn:
	case <-n.gate.closed:
	}
}

// A directLedger is the writer as the driver sees it.
type directLedger struct {
	*ledger.Ledger
	w *world
}

func (l directLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	l.w.commands[commandName(c)] = true
	defer l.w.catchUp()
	return l.Ledger.Do(ctx, who, c)
}

// commandName names the command that c stands for.
func commandName(c aggregate.Command) (name string) {
	ledger.Outcome{}.EachDecision(c, func(c aggregate.Command, _ ledger.Outcome) { name = reflect.TypeOf(c).Name() })
	return name
}
