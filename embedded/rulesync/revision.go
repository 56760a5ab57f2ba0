package rulesync

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// errRaced is returned when the files or the rules in the log changed during a load.
var errRaced = errors.New("the configuration changed while it was being loaded")

// loadsByRevision reports whether the revision in effectd.yaml replaces basis.json in a load of all
// files.
func (s *Syncer) loadsByRevision(ctx context.Context) (bool, error) {
	settings, _ := s.cfg.Home.LoadConfig() // the load reports an error
	if s.cfg.Watch || settings.Revision == 0 {
		return s.cfg.Watch, nil
	}
	err := s.catchUp(ctx)
	return continuesRevisions(s.cfg.Ledger.State(), settings.Revision), err
}

// continuesRevisions reports whether a ledger has applied a revision, and the given one is higher.
func continuesRevisions(s *aggregate.State, revision int64) bool {
	return 0 < s.Head().ConfigRevision && s.Head().ConfigRevision < revision
}

// acceptsRevision reports whether a watching node loads files that have the given revision.
func acceptsRevision(s *aggregate.State, revision int64) bool {
	return isNewLedger(s) || revision > s.Head().ConfigRevision
}

// refuseLowerRevision returns [ErrOutdated] if a load that basis.json allows would change the rules
// with files from before the last revision that was applied (invariant S9).
func (s *Syncer) refuseLowerRevision(p proposal, files sources) error {
	applied := s.cfg.Ledger.State().Head().ConfigRevision
	files.users.skipped = files.users.skipped || !s.cfg.Home.HasUsersInConfig()
	if applied == 0 || len(s.listDifferingFiles(p, &files)) == 0 {
		return nil
	}
	settings, err := s.cfg.Home.LoadConfig()
	if err != nil || settings.Revision >= applied {
		return err
	}
	return s.newLowerRevisionError(settings.Revision, applied)
}

func (s *Syncer) newLowerRevisionError(revision, applied int64) error {
	return fmt.Errorf("%s: %w: it has revision %d, but revision %d has been applied and stays in force; update this node's files, "+
		"or set \"revision: %d\" to apply them", s.cfg.Home.ConfigFile(), ErrOutdated, revision, applied, applied+1)
}

// loadRevision loads the configuration directory if its revision is higher than the last one that
// was applied (invariant S8). Otherwise it returns an error unless the files match the log. The
// caller must hold s.mu.
func (s *Syncer) loadRevision(ctx context.Context) (err error) {
	const attempts = 3
	for range attempts {
		if err = s.loadRevisionOnce(ctx); !errors.Is(err, errRaced) {
			break
		}
	}
	return err
}

func (s *Syncer) loadRevisionOnce(ctx context.Context) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	h, before := s.cfg.Home, s.cfg.Home.FilesDigest()
	isEmpty := !s.hasPolicy()
	p, err := s.readFiles(selection{withUsers: h.HasUsersInConfig(), withPolicy: true, withLimits: true, withOperations: true, byRevision: true, atStart: isEmpty})
	if h.FilesDigest() != before { // The files may be a mixture of two revisions.
		return errRaced
	}
	if err != nil {
		return err
	}
	if err := s.cfg.ReloadTLS(); err != nil {
		return err
	}
	state := s.cfg.Ledger.State()
	files, err := s.compareFilesWithLog(ctx, p)
	if err != nil {
		return err
	}
	applied, differing := state.Head().ConfigRevision, s.listDifferingFiles(p, &files)
	switch {
	case s.cfg.Ledger.State().Head().ConfigRevision != applied:
		return errRaced
	case p.revision < applied:
		return s.newLowerRevisionError(p.revision, applied)
	case isEmpty || acceptsRevision(state, p.revision):
		s.withheld = nil
	case len(differing) == 0:
		return errors.Join(s.saveBaseRevisions(files), s.authorize(ctx))
	default:
		return fmt.Errorf("the changes in %s are ignored, because the revision has not been raised; set \"revision: %d\" in %s",
			strings.Join(differing, ", "), applied+1, h.ConfigFile())
	}
	if err = s.loadProposal(ctx, p, files); p.revision > 0 && (err == nil || errors.Is(err, errNoConsumers)) {
		err = errors.Join(err, s.recordRevision(ctx, p))
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.IllegalTransition {
		return fmt.Errorf("%w: %w", errRaced, err)
	}
	return err
}

// recordRevision records the proposal's revision as applied, provided that the log matches it.
func (s *Syncer) recordRevision(ctx context.Context, p proposal) error {
	files, err := s.compareFilesWithLog(ctx, p)
	if err != nil {
		return err
	}
	if len(s.listDifferingFiles(p, &files)) > 0 {
		return errRaced
	}
	c := aggregate.ApplyConfig{Revision: p.revision, Policy: files.policy.revision}
	if p.withUsers {
		c.Users = files.users.revision
	}
	if p.withLimits {
		c.Limits = files.limits.revision
	}
	if err := s.submit(ctx, c); err != nil {
		return err
	}
	s.changes.add("configuration revision %d", p.revision)
	s.cfg.Logger.Info("applied a revision of the configuration", "revision", p.revision, "loaded", strings.Join(s.changes.loaded, ", "))
	return nil
}

// listDifferingFiles returns the files that would change the rules in the log.
func (s *Syncer) listDifferingFiles(p proposal, files *sources) (names []string) {
	for _, f := range files.selected() {
		if f.isChanged() {
			names = append(names, f.file)
		}
	}
	contracts, retired := s.pendingOperations(p)
	for _, c := range contracts {
		names = append(names, c.File)
	}
	if len(retired) > 0 {
		names = append(names, s.cfg.Home.RetiredFile())
	}
	return names
}

// isNewLedger reports whether a ledger has only the rules with which it was created.
func isNewLedger(s *aggregate.State) bool {
	_, _, revision := s.Policy()
	return revision == 1 && s.Head().ConfigRevision == 0 && len(s.Operations()) == 0
}

// hasPolicy reports whether any policy has been loaded into the log.
func (s *Syncer) hasPolicy() bool {
	_, _, revision := s.cfg.Ledger.State().Policy()
	return revision > 0
}

// A watchState contains everything that decides whether the files must be loaded again.
type watchState struct {
	files                         events.Digest
	config, users, policy, limits int64
}

func (s *Syncer) readWatchState() watchState {
	state := s.cfg.Ledger.State()
	_, _, policy := state.Policy()
	head := state.Head()
	return watchState{s.cfg.Home.FilesDigest(), head.ConfigRevision, state.AccessRevision(), policy, head.LimitsRevision}
}
