package rulesync

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// watchInterval is how often the files are read. Polling works on every file system, and follows
	// symbolic links wherever they have been pointed.
	watchInterval = 500 * time.Millisecond
	// pollsPerRetry is the number of polls after which refused files are tried again, because the
	// cause may lie outside of them, for example in a secret.
	pollsPerRetry = 60
)

// Run reports the problems of the files that other nodes or programs can cause, until ctx is canceled. With
// [Config.Watch], it also applies new revisions.
func (s *Syncer) Run(ctx context.Context) {
	var previous, loaded watchState
	for polls := 1; (s.hasConfigDir() || s.isLogShared()) && wait.For(ctx, watchInterval); polls++ {
		s.mu.Lock()
		if s.cfg.Watch && s.cfg.Home.HoldsRules() && s.checkWritable() == nil {
			// Wait until two polls agree. The kubelet, for example, links a new file only after it has
			// replaced the others.
			now := s.readWatchState()
			isDue := now != loaded || s.result.Refused != "" && polls%pollsPerRetry == 0
			if isDue && now.files == previous.files && s.applyWatchedFiles(ctx) {
				loaded = now
			}
			previous = now
		}
		s.reportProblems()
		s.mu.Unlock()
	}
}

// applyWatchedFiles calls loadRevision and announces the result. It returns false if the result
// says nothing about the files. The caller must hold s.mu.
func (s *Syncer) applyWatchedFiles(ctx context.Context) bool {
	s.changes = changes{}
	err := s.loadRevision(ctx)
	if ctx.Err() != nil || isUndecided(err) || errors.Is(err, errRaced) || errors.Is(err, errNoConsumers) {
		return false
	}
	for _, w := range s.changes.warnings(s.cfg.Ledger.State()) {
		s.cfg.Logger.Warn("possible mistake in an operation file", "warning", w)
	}
	if err == nil {
		s.result.Refused = ""
	} else if err.Error() != s.result.Refused {
		s.recordRefusal(err)
	}
	if err := s.cfg.Announce(s.result); err != nil {
		s.cfg.Logger.Warn("cannot write the configuration load status to node.json", "error", err)
	}
	return true
}

// hasConfigDir reports whether the status includes every problem of the files. Files in the data
// directory are applied by commands, which print most problems themselves.
func (s *Syncer) hasConfigDir() bool { return s.cfg.Watch || s.cfg.Home.ConfigName() != "" }

// reportProblems reports the invalid, outdated and ignored files. The caller must hold s.mu.
func (s *Syncer) reportProblems() {
	hasRefusedFile := s.result.Refused != "" && isRefusedFile(s.refusal) // it does not stop a start, so no command may have printed it
	if !s.hasConfigDir() && !hasRefusedFile {
		s.cfg.ReportProblem(strings.Join(s.listOtherVersions(), "; "))
		return
	}
	problems := s.cfg.Home.IgnoredFiles()
	switch {
	case s.result.Refused != "":
		problems = append(problems, "the configuration files were not loaded: "+summarize(s.refusal)+"; for details, run on that node: effectd policy apply")
	case s.cfg.Watch && !s.cfg.Home.HoldsRules():
		problems = append(problems, "the node runs with --watch, but "+s.cfg.Home.PolicyFile()+" is missing; add the policy")
	case !s.cfg.Watch && s.cfg.Home.HoldsRules():
		problems = append(problems, s.describeOutdatedFiles()...)
		for _, file := range s.withheld {
			problems = append(problems, describeWithheld(file))
		}
	}
	s.cfg.ReportProblem(strings.Join(append(problems, s.listOtherVersions()...), "; "))
}

// listOtherVersions describes the operations whose version in force is not in the files of the last full
// load. It compares them again, because that version may have been retired since. The caller must hold s.mu.
func (s *Syncer) listOtherVersions() []string {
	if s.doubtful == nil {
		return nil
	}
	retired, _ := s.cfg.Home.Retired() // a load reports the error
	return CompareVersions(s.doubtful, retired, s.cfg.Ledger.State().Operations()).Unapplied()
}

// listUnapplied describes the operation files that the last full load has not put in force. The caller must
// hold s.mu.
func (s *Syncer) listUnapplied() []string {
	all := s.listOtherVersions()
	for _, file := range s.withheld {
		all = append(all, describeWithheld(file))
	}
	return all
}

// summarize returns one line of a refusal, because the details can show the rules of any tenant.
func summarize(refusal error) string {
	if outdated, ok := errors.AsType[baseError](refusal); ok {
		refusal = outdated.summary
	}
	first, _, _ := strings.Cut(refusal.Error(), "\n")
	return first
}

// describeOutdatedFiles describes the files in the configuration directory that another node has
// superseded since they were loaded.
func (s *Syncer) describeOutdatedFiles() (problems []string) {
	h, state := s.cfg.Home, s.cfg.Ledger.State()
	b, err := h.Basis()
	if err != nil {
		return []string{err.Error()}
	}
	check := func(file string, isDifferent bool, base, revision int64) {
		if isDifferent && 0 < base && base < revision {
			problems = append(problems, fmt.Sprintf("%s is outdated: it is based on revision %d, but revision %d is in force; update the "+
				"file, then run on that node: effectd policy apply", file, base, revision))
		}
	}
	text, _, revision := state.Policy()
	check(h.PolicyFile(), b.Policy.SHA256 != policyDigest(text), b.Policy.Number, revision)
	check(h.ConfigFile(), b.Limits.SHA256 != events.DigestOf(state.Head().Limits), b.Limits.Number, state.Head().LimitsRevision)
	check(h.UsersFile(), h.HasUsersInConfig(), b.Users.Number, state.AccessRevision())
	return problems
}
