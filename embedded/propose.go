package embedded

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// ownerFiles brings users, policy, operations and limits from their files into the log, and lets in
// the users that the log has.
type ownerFiles struct {
	*self
	capacity *capacity
	denials  *intake.Denials
	intake   *intake.Intake
	loading  sync.Mutex // held while files are loaded, or users let in; guards what follows
	reload   reload     // what became of the last loading
}

// loadAgain is [Node.Reload] for a node that is in its place.
func (n *ownerFiles) loadAgain(ctx context.Context) error {
	if l := n.ledger.own.Load(); l != nil && n.taken.Load() { // its owner may have allowed more
		if err := n.settlePlace(ctx, l); err != nil {
			return err
		}
	}
	if !n.home.HoldsFiles() {
		return fmt.Errorf("%s: the owner's files are elsewhere: reload the node that has them", n.home.Dir())
	}
	n.loading.Lock()
	defer n.loading.Unlock()
	err := n.mayPropose()
	if err == nil {
		err = errors.Join(n.removePasskeys(ctx), n.loadRules(ctx))
	}
	n.reload.Reloads++
	n.reload.Refused = ""
	if err != nil {
		n.reload.Refused = err.Error()
	}
	return errors.Join(err, n.announce())
}

// mayPropose refuses a reload that could load nothing, whatever the files say.
func (n *ownerFiles) mayPropose() error {
	if reason := n.ledger.Distrusted(); reason != "" {
		return wire.NewError(wire.LedgerUntrusted, reason)
	}
	if _, trusted := n.ledger.Now(); !trusted {
		return wire.NewError(wire.ClockUntrusted, "the clock is not trusted: wait until it is, or confirm it")
	}
	return nil
}

// proposeAtStart proposes the owner's files, if they are here, once. If they are outdated, or the table
// of users is too long for the log, the node serves all the same, under the rules in the log.
func (n *ownerFiles) proposeAtStart(ctx context.Context) error {
	n.loading.Lock()
	defer n.loading.Unlock()
	if !n.home.HoldsFiles() {
		return nil
	}
	if err := n.removePasskeys(ctx); err != nil {
		return err
	}
	err := n.loadRules(ctx)
	if errors.Is(err, ErrOutdated) || (errors.Is(err, home.ErrTableTooLong) || errors.Is(err, events.ErrNewer)) && n.ledger.State().AccessRevision() > 0 {
		n.opts.Logger.Error("the owner's files are not loaded; the rules in the log hold", "error", err)
		n.reload.Refused = err.Error()
		err = n.letIn(ctx)
	}
	if errors.Is(err, errNotReached) { // for example, while the servers elect a leader
		n.opts.Logger.Warn("users cannot read the streams yet; this is tried again", "error", err)
		return nil
	}
	return err
}

// errNotReached: the users are in the log, but cannot read the streams yet.
var errNotReached = errors.New("the users are known, and not let in to the streams yet")

// proposeFromStandby is [ownerFiles.proposeAtStart] for a standby. It asks the leader, and asks again as
// long as nobody decides. The node serves whatever becomes of its files.
func (n *ownerFiles) proposeFromStandby(ctx context.Context) {
	for first := true; ctx.Err() == nil && n.ledger.Distrusted() == ""; first = false {
		err := n.proposeAtStart(ctx)
		if !undecided(err) {
			n.sayAtStart(err)
			return
		}
		if first {
			n.opts.Logger.Warn("the owner's files are not proposed yet", "error", err)
		}
		wait.For(ctx, time.Second)
	}
}

// sayAtStart logs what became of the files, and notes it in node.json.
func (n *ownerFiles) sayAtStart(err error) {
	n.loading.Lock()
	defer n.loading.Unlock()
	if err != nil {
		n.opts.Logger.Error("the owner's files are not loaded; the rules in the log hold", "error", err)
		n.reload.Refused = err.Error()
	}
	if err := n.announce(); err != nil {
		n.opts.Logger.Warn("the commands of this machine are not told what was loaded", "error", err)
	}
}

// loadRules brings the files into the log. They are checked as a whole first: no part of them is
// loaded if one has a fault (M8). Nobody is let in, and no operation is
// there to be asked for, before the policy that was meant for them. The caller
// holds loading.
func (n *ownerFiles) loadRules(ctx context.Context) error {
	n.reload.AlsoChanged = nil
	if !n.ledger.writes() { // a standby may be behind the rules that it proposes to change
		if _, err := n.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{}); err != nil {
			return err
		}
	}
	p, err := n.propose()
	if err != nil {
		return err
	}
	if err := n.connections.listener.load(n.config.TLS); err != nil {
		return err
	}
	files, err := n.sources(ctx, p)
	if err != nil {
		return err
	}
	users, policy := files.users, files.policy
	if err := errors.Join(users.outdated(), policy.outdated(), files.limits.outdated()); err != nil {
		return err
	}
	for _, older := range []source{users, policy, files.limits} {
		if older.kept() {
			n.opts.Logger.Warn("the log has a newer revision than this file, which holds; to have it in the file: "+older.fetch, "file", older.file,
				"revision", older.revision, "file_revision", older.base.Number)
		}
	}
	if users.changed() {
		if err := n.home.FitsLog(users.table); err != nil {
			return err
		}
	}
	if files.limits.changed() {
		if err := n.enactLimits(ctx, p.limits, files.limits); err != nil {
			return fmt.Errorf("%s: %w", files.limits.file, err)
		}
	}
	if users.changed() {
		for _, name := range succeeded(n.ledger.State(), users.table) {
			n.opts.Logger.Warn("the name has another user from now on, who inherits no task, run or effect; to change a key and keep the user: effectd user rotate", "user", name)
		}
		if err := n.enact(ctx, aggregate.ChangeAccess{Users: users.table, Replaces: users.revision}); err != nil {
			return fmt.Errorf("%s: %w", users.file, err)
		}
		n.reload.AlsoChanged = append(n.reload.AlsoChanged, "users")
	}
	if policy.changed() {
		if err := n.enact(ctx, aggregate.ChangePolicy{Text: string(p.policy), Replaces: policy.revision}); err != nil {
			return fmt.Errorf("%s: %w", policy.file, err)
		}
	}
	if err := n.noteBases(files); err != nil {
		return err
	}
	if n.connections.server != nil {
		if err := n.connections.server.SetUsers(n.ledger.State().Users()); err != nil {
			return err
		}
	}
	if err := n.loadOperations(ctx, p); err != nil {
		return err
	}
	return n.letIn(ctx)
}

// enactLimits makes the limits of effectd.yaml those of the ledger. A log of format 1 has
// them from who opens it, so only the leader can change them there.
func (n *ownerFiles) enactLimits(ctx context.Context, limits events.Limits, s source) error {
	own := n.ledger.own.Load()
	switch {
	case n.ledger.State().Format() >= 2:
		if err := n.enact(ctx, aggregate.ChangeLimits{Limits: limits, Replaces: s.revision}); err != nil {
			return err
		}
	case own != nil:
		if err := n.openWithin(ctx, own, limits, false); err != nil {
			return err
		}
	default:
		n.opts.Logger.Warn("the limits stay as they are: have them loaded by effectd policy apply once this node leads, or the ledger is upgraded", "file", s.file)
		return nil
	}
	n.reload.AlsoChanged = append(n.reload.AlsoChanged, "limits")
	n.capacity.growLog(ctx, limits.LogBytes)
	return nil
}

// loadOperations registers and retires the versions of operations that the log does not have so. Neither
// can be undone, so a file of an operation is never outdated.
func (n *ownerFiles) loadOperations(ctx context.Context, p proposal) error {
	if err := n.register(ctx, p.contracts); err != nil {
		return err
	}
	for _, r := range p.retired {
		if known := n.ledger.State().Operation(r.Operation, r.Version); known != nil && known.Retired {
			continue
		}
		if err := n.enact(ctx, aggregate.RetireOperation{Name: r.Operation, Version: r.Version}); err != nil {
			return fmt.Errorf("retire operation %s version %d: %w", r.Operation, r.Version, err)
		}
	}
	return nil
}

// registering is how many contracts wait for the ledger at a time: those that wait
// together share an entry, and every entry costs as much as all rules are long.
const registering = 256

// register brings contracts into the log, in any order.
func (n *ownerFiles) register(ctx context.Context, contracts []*operation.Contract) error {
	var all errgroup.Group
	all.SetLimit(registering)
	for _, c := range contracts {
		if n.registered(OperationVersion{c.Name, c.Version}) == c.Digest {
			continue
		}
		all.Go(func() error {
			if err := n.enact(ctx, aggregate.RegisterOperation{Contract: c}); err != nil {
				return fmt.Errorf("operation %s version %d: %w", c.Name, c.Version, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// noteBases notes which revisions of the log the files are now. After a crash before that, the files still
// equal the log, or count as outdated.
func (n *ownerFiles) noteBases(s sources) error {
	state := n.ledger.State()
	_, _, revision := state.Policy()
	b := home.Basis{V: events.Format, Config: n.home.ConfigName(), Users: s.users.base, Policy: s.policy.base, Limits: s.limits.base}
	if !s.users.kept() {
		b.Users = home.Revision{Number: state.AccessRevision(), SHA256: s.users.says}
	}
	if !s.policy.kept() {
		b.Policy = home.Revision{Number: revision, SHA256: s.policy.says}
	}
	if head := state.Head(); events.DigestOf(head.Limits) == s.limits.says {
		b.Limits = home.Revision{Number: head.LimitsRevision, SHA256: s.limits.says}
	}
	return n.home.Rebase(func(kept *home.Basis) {
		b.Rotated, b.LostPasskeys = unheard(kept.Rotated, state.Users()), kept.LostPasskeys
		*kept = b
	})
}

// letIn gives the users in the log what they reach the ledger through.
func (n *ownerFiles) letIn(ctx context.Context) error {
	users := n.ledger.State().Users()
	if n.connections.server != nil {
		if err := n.connections.server.SetUsers(users); err != nil {
			return err
		}
	}
	if n.intake != nil && n.ledger.writes() {
		n.intake.Serve(users)
	}
	if err := n.userConsumers(ctx, users); err != nil {
		return fmt.Errorf("%w: %w", errNotReached, err)
	}
	return nil
}

// letInAll is [ownerFiles.letIn] for the users that the log has now.
func (n *ownerFiles) letInAll(ctx context.Context) error {
	n.loading.Lock()
	defer n.loading.Unlock()
	return n.letIn(ctx)
}

// letInKnown lets in, until the owner's files are loaded, only users that stand both in the files and in the
// log. A user who got a name in the files meanwhile would be taken for the former user of the name.
func (n *ownerFiles) letInKnown() error {
	if n.connections.server == nil {
		return nil
	}
	users, err := n.home.Users()
	if err != nil {
		return err
	}
	basis, err := n.home.Basis()
	if err != nil {
		return err
	}
	return n.connections.server.SetUsers(inBoth(users, n.ledger.State(), basis.Rotated))
}

// followUsers lets in whom another node has proposed, while this one leads.
func (n *ownerFiles) followUsers(ctx context.Context) {
	for known := int64(-1); ctx.Err() == nil; {
		if now := n.ledger.State().AccessRevision(); now != known {
			if err := n.letInAll(ctx); err == nil {
				known = now
			} else if ctx.Err() == nil {
				n.opts.Logger.Warn("changed users are not let in yet", "error", err)
			}
		}
		wait.For(ctx, 100*time.Millisecond)
	}
}

// enactWithin is how long a proposal waits for somebody to decide it: another node may be
// about to take over.
const enactWithin = 10 * time.Second

// enact has a part of the rules decided by whoever leads. To ask twice does no harm: the
// same text changes nothing.
func (n *ownerFiles) enact(ctx context.Context, c aggregate.Command) error {
	ctx, cancel := context.WithTimeout(ctx, enactWithin)
	defer cancel()
	for {
		err := n.do(ctx, c)
		if !n.shared() || !undecided(err) {
			return err
		}
		if !wait.For(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// undecided reports whether the fate of a command is open, or nobody was there to decide it.
func undecided(err error) bool {
	var e *wire.Error
	return errors.As(err, &e) && (e.Code == wire.LedgerUnavailable || e.Code == wire.CommitUnknown)
}
