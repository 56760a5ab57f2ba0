package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/offline"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func (n *Node) newArchiver() *archiver {
	d := n.dir
	return &archiver{home: d.Home, config: d.Config.Archive, logger: n.logger, ledger: n.ledger, log: n.store.log, segments: n.store.segments, projection: n.store.projection,
		problems: &n.monitor.Problems, step: site.PrivateOf(&d.Options).Step, mark: n.store.Mark, signer: n.checkpoints.currentSigningKey, awaitFeedAndBackup: n.awaitFeedAndBackup, marks: n.marks,
		awaitPeerBackups: n.awaitPeerBackups, redispatch: func() { n.sending.effects.LookAfter(math.MaxInt64) }, requests: make(chan archiveRequest)}
}

// feedTimeout is how long the archiver waits for the feed to catch up before reporting that the
// feed is lagging.
const feedTimeout = 10 * time.Second

// awaitFeedAndBackup blocks until the feed and this node's backup contain every entry up to head.
func (n *Node) awaitFeedAndBackup(ctx context.Context, head aggregate.Head) error {
	if n.backup != nil {
		if err := n.backup.update(ctx); err != nil {
			return fmt.Errorf("the entries have not been backed up yet: %w", err)
		}
	}
	for began := time.Now(); !n.dir.Options.NoFeed; {
		s := n.feed.Status(ctx)
		switch {
		case s.Last >= head.Events:
			return nil
		case time.Since(began) > feedTimeout:
			return fmt.Errorf("the entries have not been published to the feed yet: %s", cmp.Or(s.Reason, "the feed is still catching up"))
		case !wait.For(ctx, 20*time.Millisecond):
			return ctx.Err()
		}
	}
	return nil
}

// currentSigningKey returns the ledger's current signing key according to the log, and the chain of
// rotation statements from the first key to the current one.
func (c *checkpointer) currentSigningKey(ctx context.Context) (key *checkpoint.Key, successors []string, err error) {
	if key, err = c.home.HeadKey(); err != nil {
		return nil, nil, fmt.Errorf("%w; copy %s from the node where you ran effectd init", err, c.home.HeadKeyFile())
	}
	if c.isSignerWithheld.Load() {
		return nil, nil, errSignerWithheld
	}
	if err := c.recordKeyChanges(ctx); err != nil {
		return nil, nil, err
	}
	head := c.ledger.State().Head()
	if public := key.Verifier.String(); c.signer.Load() == nil || public != c.signer.Load().Verifier().String() || head.HeadKey() != "" && public != head.HeadKey() {
		return nil, nil, fmt.Errorf("%s does not contain the current key for signing log heads; copy the current signing key "+
			"to that path and restart this node", c.home.HeadKeyFile())
	}
	for _, k := range head.Keys {
		if k.Key == events.KeyOfHeads && k.Statement != "" {
			successors = append(successors, k.Statement)
		}
	}
	return key, successors, nil
}

// archiveReplyTimeout is how long an archive.run request waits for an archiving pass. After the
// timeout, the pass continues in the background.
const archiveReplyTimeout = 15 * time.Second

// serveRun handles an `archive.run` request.
func (a *archiver) serveRun(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if user, known := a.ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "only an operator can archive the log")
	}
	request, refusal := wire.Decode[wire.ArchiveRunRequest](r.Body)
	switch {
	case refusal != nil:
		return nil, refusal
	case a.ledger.Distrusted() != "":
		return nil, eventlog.Refusal(a.ledger.Distrusted())
	case a.config.Dir == "":
		return nil, toArchiveRefusal(offline.CheckArchivable(a.config, 0, eventlog.Status{}, events.Archived{}))
	case !a.ledger.IsLeader():
		return nil, leadership.StandbyError()
	}
	keep := time.Duration(a.config.Keep)
	if request.KeepMS != nil {
		keep = time.Duration(*request.KeepMS) * time.Millisecond
	}
	before, err := a.log.Status(ctx)
	if err != nil {
		return nil, toArchiveRefusal(err)
	}
	more, err := a.requestPass(ctx, a.ledger.Instant().Add(-keep))
	if err != nil {
		return nil, toArchiveRefusal(err)
	}
	s, refusal := a.status(ctx)
	s.Removed, s.More = max(s.FirstSeq, before.FirstSeq)-before.FirstSeq, more
	return s, refusal
}

// requestPass asks the archiver to run one pass. The `more` result is true if the pass did not
// finish before the timeout.
func (a *archiver) requestPass(ctx context.Context, cutoff events.Instant) (more bool, err error) {
	timeout := time.NewTimer(archiveReplyTimeout)
	defer timeout.Stop()
	r := archiveRequest{cutoff, make(chan error, 1)}
	for requests := a.requests; ; {
		select {
		case requests <- r:
			requests = nil
		case err := <-r.done:
			return false, err
		case <-timeout.C:
			return true, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// ArchivingStopped is the prefix of the error message that archive.run returns when an archiving
// step has failed.
const ArchivingStopped = "archiving has stopped"

func toArchiveRefusal(err error) *wire.Error {
	var refusal *wire.Error
	if errors.As(err, &refusal) {
		return refusal
	}
	return wire.NewError(wire.LedgerUnavailable, ArchivingStopped+": "+err.Error())
}

// serveStatus handles an `archive.status` request.
func (a *archiver) serveStatus(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if user, known := a.ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Role != events.RoleOperator && user.Role != events.RoleAuditor {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read the archive's status")
	}
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	return a.status(ctx)
}

func (a *archiver) status(ctx context.Context) (*wire.Archive, *wire.Error) {
	if a.log == nil {
		return &wire.Archive{}, eventlog.Refusal(a.ledger.Distrusted())
	}
	stream, err := a.log.Status(ctx)
	if err != nil {
		return &wire.Archive{}, wire.NewError(wire.LedgerUnavailable, err.Error())
	}
	state := a.ledger.State()
	s := offline.DescribeArchive(a.config, state.Format(), stream, state.Head().Archived)
	s.Position = state.Head().Last
	if err := a.segments.Recheck(state.Head().Archived); err != nil && s.Reason == "" {
		s.Reason = err.Error()
	}
	for _, failed := range []*error{a.failure.Load(), a.damage.Load()} {
		if failed != nil && s.Reason == "" {
			s.Reason = (*failed).Error()
		}
	}
	if reason := a.ledger.Distrusted(); reason != "" && s.Enabled {
		s.Reason = "the ledger is not trusted: " + reason
	}
	return &s, nil
}
