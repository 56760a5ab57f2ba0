package embedded

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// takeOver records this life of the node in the log, at its start, and proposes the
// owner's files. While the clock is not trusted it leaves that to a
// later call: reads are served, nothing is written.
func (n *leadership) takeOver(ctx context.Context) error {
	recorded, err := n.recordLife(ctx)
	if recorded && err == nil {
		err = n.files.proposeAtStart(ctx)
		n.taken.Store(err == nil)
	}
	return err
}

// recordLife is the first half of [leadership.takeOver]. Until the files are loaded as well, no command
// is decided: a name in them may be another user's than in the log.
func (n *leadership) recordLife(ctx context.Context) (recorded bool, err error) {
	err = n.ledger.own.Load().CatchUp(ctx)
	if errors.Is(err, eventlog.ErrUntrusted) {
		n.ledger.Distrust(err.Error())
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// With several nodes an operator decides when the log is upgraded, because nodes that still
	// run an earlier version could not read it any more.
	err = n.openLedger(ctx, n.ledger.own.Load(), !n.shared())
	if clockUntrusted(err) {
		n.opts.Logger.Warn("the clock is not trusted: nothing is written until it is, or an operator confirms it")
		return false, nil
	}
	return err == nil, err
}

// takeOverLate is [leadership.takeOver] of a node that serves already: it goes on with the rules in
// the log if the files cannot be loaded.
func (n *leadership) takeOverLate(ctx context.Context) error {
	recorded, err := n.recordLife(ctx)
	if !recorded || err != nil {
		return err
	}
	if err := n.files.proposeAtStart(ctx); err != nil {
		n.files.sayAtStart(err)
		if err := n.files.letInAll(ctx); err != nil {
			n.opts.Logger.Error("the users in the log are not let in", "error", err)
		}
	}
	n.taken.Store(true)
	return nil
}

// openLedger records this life of the node in the log, and leaves the limits as they are.
// With upgrade the log goes on in the newest format.
func (n *self) openLedger(ctx context.Context, l *ledger.Ledger, upgrade bool) error {
	return n.openWithin(ctx, l, l.State().Head().Limits, upgrade)
}

// openWithin opens the ledger with limits, which a log of format 1 has from there.
func (n *self) openWithin(ctx context.Context, l *ledger.Ledger, limits events.Limits, upgrade bool) error {
	status, err := n.log.Status(ctx)
	if err != nil {
		return err
	}
	o, err := l.Do(ctx, events.SystemActor, aggregate.OpenLedger{LedgerID: n.home.LedgerID(), Writer: n.incarnation, Node: n.home.Node(n.config),
		Program: Program, Limits: limits, Fingerprint: status.Fingerprint(n.home.LedgerID()), Store: n.connections.store(status), Upgrade: upgrade})
	if err = refusalOf(o, err); err == nil {
		life := o.State.Head().Nodes[n.Name()]
		n.life.Store(&life)
		err = n.settlePlace(ctx, l)
	}
	return err
}

// takenOver waits until the take-over is in the log.
func (n *leadership) takenOver(ctx context.Context) bool {
	for !n.taken.Load() {
		if !wait.For(ctx, time.Second) || n.ledger.Distrusted() != "" {
			return false
		}
		if _, trusted := n.ledger.Now(); !trusted {
			continue
		}
		if err := n.takeOverLate(ctx); err != nil {
			n.opts.Logger.Error("cannot take over", "error", err)
		}
	}
	return true
}

func clockUntrusted(err error) bool {
	var e *wire.Error
	return errors.As(err, &e) && e.Code == wire.ClockUntrusted
}

func refusalOf(o ledger.Outcome, err error) error {
	if err == nil && o.Refusal != nil {
		return o.Refusal
	}
	return err
}

// LoadContracts compiles every operation file, and says every fault of all of
// them.
func LoadContracts(h *home.Home) ([]*operation.Contract, error) {
	return LoadKnownContracts(h, func(OperationVersion) events.Digest { return "" })
}

// LoadKnownContracts is [LoadContracts], and holds nothing against a contract that is
// registered already: by the digest that registered says, empty if there is none.
func LoadKnownContracts(h *home.Home, registered func(OperationVersion) events.Digest) ([]*operation.Contract, error) {
	files, _, err := h.OperationFiles()
	if err != nil {
		return nil, err
	}
	contracts, faults := make([]*operation.Contract, len(files)), make([]error, len(files))
	var reading errgroup.Group
	reading.SetLimit(runtime.GOMAXPROCS(0))
	for i, file := range files {
		reading.Go(func() error {
			contracts[i], faults[i] = loadContract(file, registered)
			return nil
		})
	}
	_ = reading.Wait()
	return slices.DeleteFunc(contracts, func(c *operation.Contract) bool { return c == nil }), errors.Join(faults...)
}

// loadContract compiles an operation file as a proposal, or as what is registered. An editor may have
// changed the ends of its lines since, which YAML can take for a part of a value.
func loadContract(file string, registered func(OperationVersion) events.Digest) (*operation.Contract, error) {
	text, err := home.ReadText(file)
	if err != nil {
		return nil, err
	}
	c, err := operation.Propose(file, text)
	if err == nil {
		if known := registered(OperationVersion{c.Name, c.Version}); known == "" || known == c.Digest {
			return c, nil
		}
	}
	saved := events.SavedAnew(text)
	for _, as := range [][]byte{text, saved, bytes.TrimSpace(saved), bytes.ReplaceAll(saved, []byte("\n"), []byte("\r\n"))} {
		known, wrong := operation.Compile(file, as)
		if wrong == nil && registered(OperationVersion{known.Name, known.Version}) == known.Digest {
			return known, nil
		}
	}
	return c, err
}

// answerPeers decides what dispatchers of other processes ask. Without it this node
// dispatches alone.
func (n *leadership) answerPeers(ctx context.Context) {
	if err := peer.Serve(ctx, n.connections.ledger, n.ledger.own.Load(), n.opts.Logger); err != nil {
		n.opts.Logger.Error("other processes are not answered", "error", err)
	}
}
