package rulesync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aymanbagabas/go-udiff/lcs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// ErrOutdated is returned when a changed file is based on an older revision than the one in the
// log, so loading the file would undo a later change (invariant S3).
var ErrOutdated = errors.New("the file is based on an outdated revision")

// An unknownBaseError is [ErrOutdated] for a file that may just as well be newer than the log.
type unknownBaseError struct{}

func (unknownBaseError) Error() string { return "the file may be based on an outdated revision" }
func (unknownBaseError) Unwrap() error { return ErrOutdated }

// A source pairs a configuration file with its counterpart in the log.
type source struct {
	file     string
	digest   events.Digest // digest of the file
	logged   events.Digest // digest of the log's current revision
	revision int64         // the log's current revision, or 0 if it has none
	base     home.Revision // the revision that the file is based on
	lines    func() (logged, file []string)
	fetch    string        // instructions for updating the file from the log
	table    []events.User // the users and their identities; set only for the users file
	copied   bool          // the file is outside the most recently loaded directory
	skipped  bool          // the load does not read the file
}

// sources holds the configuration files that are versioned in the log. Loading one of these files
// replaces its previous revision.
type sources struct {
	users, policy, limits source
	reapply               bool // see [home.Basis.Reapply]
}

// selected returns the files that the load reads.
func (s *sources) selected() []*source {
	return slices.DeleteFunc([]*source{&s.users, &s.policy, &s.limits}, func(f *source) bool { return f.skipped })
}

// isChanged reports whether the file proposes a change.
func (s source) isChanged() bool { return !s.skipped && s.digest != s.logged && !s.isBehind() }

// isBehind reports whether the log has a newer revision than the file, and the file has not changed
// since it was loaded. Such a file does not propose any change.
func (s source) isBehind() bool {
	return !s.skipped && s.digest != s.logged && s.digest == s.base.SHA256 && s.base.Number < s.revision
}

// checkBase returns [ErrOutdated] if loading the file would undo a revision that the file's author
// has not seen. The file's base revision is allowed to be newer than the log's, because a log can
// lose revisions when it is recovered.
func (s source) checkBase() error {
	if !s.isChanged() || s.revision == 0 || s.base.Number >= s.revision {
		return nil
	}
	cause, from := error(unknownBaseError{}), "an unknown revision"
	if s.base.Number > 0 {
		cause, from = ErrOutdated, fmt.Sprintf("revision %d", s.base.Number)
	}
	return baseError{
		summary: fmt.Errorf("%s: %w: the log has revision %d, but the file is based on %s", s.file, cause, s.revision, from),
		diff:    shortenDiff(formatDiff(s.lines())),
		fetch:   s.fetch,
	}
}

// A baseError refuses a file that is not based on the log's revision.
type baseError struct {
	summary     error
	diff, fetch string
}

func (e baseError) Unwrap() error { return e.summary }

func (e baseError) Error() string {
	return fmt.Sprintf("%v. Nothing was changed. Applying the file would remove (-) and add (+) these lines:\n%s\n"+
		"To update the file from the log: %s. To overwrite the log's revision with the file: effectd policy apply --replace", e.summary, e.diff, e.fetch)
}

// compareFilesWithLog pairs the users, policy and limits files with their current revisions in the
// log, and determines which revision each file is based on.
func (s *Syncer) compareFilesWithLog(ctx context.Context, p proposal) (files sources, err error) {
	state := s.cfg.Ledger.State()
	head := state.Head()
	text, _, revision := state.Policy()
	basis, err := s.cfg.Home.Basis()
	if err != nil {
		return files, err
	}
	files.reapply = basis.Reapply && p.withPolicy && p.only.ID == ""
	const fetch = "effectd policy fetch"
	files.users = source{file: s.cfg.Home.UsersFile(), digest: events.DigestOf(p.users), logged: events.DigestOf(state.Users()), revision: state.AccessRevision(), base: basis.Users,
		table: identifyUsers(p.users, state, basis.Rotated),
		lines: func() (logged, file []string) { return formatUserLines(state.Users()), formatUserLines(p.users) }, fetch: fetch}
	if events.DigestOf(files.users.table) == files.users.logged {
		files.users.logged = files.users.digest
	}
	files.policy = source{file: s.cfg.Home.PolicyFile(), digest: policyDigest(string(p.policy)), logged: policyDigest(text), revision: revision, base: basis.Policy,
		lines: func() (logged, file []string) {
			return strings.Split(text, "\n"), strings.Split(string(p.policy), "\n")
		}, fetch: fetch}
	files.limits = source{file: s.cfg.Home.ConfigFile(), digest: events.DigestOf(p.limits), logged: events.DigestOf(head.Limits), revision: max(head.LimitsRevision, 1), base: basis.Limits,
		lines: func() (logged, file []string) { return formatLimitLines(head.Limits), formatLimitLines(p.limits) }, fetch: "copy the limits from the log into the file"}
	// Compare digests, because a format 1 log does not have revision numbers for limits.
	if files.limits.base.SHA256 == files.limits.logged {
		files.limits.base.Number = files.limits.revision
	}
	// Files in a different configuration directory may be arbitrarily old copies.
	if basis.Policy != (home.Revision{}) && basis.Config != s.cfg.Home.ConfigName() {
		files.policy.base, files.limits.base = home.Revision{}, home.Revision{}
		files.policy.copied, files.limits.copied = true, true
	}
	files.users.skipped, files.policy.skipped, files.limits.skipped = !p.withUsers, !p.withPolicy, !p.withLimits
	if p.byRevision {
		for _, f := range files.selected() {
			f.base = home.Revision{Number: f.revision}
		}
		return files, nil
	}
	if err := s.findBaseRevisions(ctx, &files); err != nil {
		return files, err
	}
	if p.withLimits && files.limits.base == (home.Revision{}) && !p.hasLimits { // The file sets no limits.
		files.limits.base.SHA256 = files.limits.digest
	}
	return files, nil
}

// policyDigest returns a policy's digest, ignoring the incidental changes that editors make when
// they save a file.
func policyDigest(policy string) events.Digest {
	return events.DigestBytes(events.SavedAnew([]byte(policy)))
}

// findBaseRevisions searches the log for the base revision of each file that is missing from
// basis.json, as happens in a directory created by version 0.1.0. If the ledger has only one node,
// every revision must have come from these files, so a file whose content is not in the log is
// treated as an edit of the current revision.
func (s *Syncer) findBaseRevisions(ctx context.Context, of *sources) error {
	var open []*source
	for _, f := range of.selected() {
		switch {
		case f.base != home.Revision{} || f.revision == 0 || f.digest == f.logged:
		case !s.isLogShared() && !f.copied:
			f.base.Number = f.revision
		default:
			open = append(open, f)
		}
	}
	if len(open) == 0 {
		return nil
	}
	nodes := map[events.Incarnation]string{}
	match := func(f *source, e *events.Stored, revision int64, digest events.Digest) {
		switch {
		case !slices.Contains(open, f):
		case digest == f.digest:
			f.base = home.Revision{Number: revision, SHA256: digest}
		case !f.copied && nodes[e.Writer] == s.cfg.Self.Node && e.Writer != s.cfg.Self.Incarnation && revision == f.revision:
			// A previous run of this node loaded the revision from this file, and the file has been
			// edited since then.
			f.base = home.Revision{Number: revision}
		}
	}
	err := s.forEachRevisionEntry(ctx, func(e *events.Stored) {
		for _, ev := range e.Events {
			switch d := ev.Data.(type) {
			case events.LedgerOpened:
				nodes[d.Writer] = d.Node
				// In these cases, the `LedgerOpened` event is the event that set the limits.
				if digest := events.DigestOf(d.Limits); d.Format < 2 || e.Seq == 1 {
					match(&of.limits, e, of.limits.revisionForDigest(digest), digest)
				}
			case events.LimitsChanged:
				match(&of.limits, e, d.Revision, events.DigestOf(d.Limits))
			case events.AccessChanged:
				match(&of.users, e, d.Revision, events.DigestOf(d.Users))
			case events.PolicyChanged:
				match(&of.policy, e, d.Revision, policyDigest(d.Policy))
			default:
			}
		}
	})
	for _, f := range open {
		if !s.isLogShared() && f.base == (home.Revision{}) {
			f.base.Number = f.revision
		}
	}
	return err
}

// revisionForDigest returns the number of the current revision if that revision has the given
// digest, and 0 otherwise. It is needed because a `LedgerOpened` event sets limits without giving
// them a revision number.
func (s source) revisionForDigest(digest events.Digest) int64 {
	if digest == s.logged {
		return s.revision
	}
	return 0
}

func formatUserLines(users []events.User) []string {
	out := make([]string, len(users))
	for i, u := range users {
		out[i] = strings.TrimSpace(fmt.Sprintf("%s %s %s %s", events.ActorOf(u.Tenant, u.Principal), u.Role, u.PublicKey, strings.Join(u.Operations, ",")))
	}
	return out
}

// formatLimitLines formats limits as they would appear in effectd.yaml, one per line.
func formatLimitLines(l events.Limits) []string {
	out := []string{"profile: " + l.Profile}
	for _, n := range []struct {
		key   string
		value int64
	}{
		{"effect_records", l.EffectRecords}, {"live_bytes", l.LiveBytes}, {"record_bytes", l.RecordBytes}, {"log_bytes", l.LogBytes},
		{"prepared_per_principal", l.PreparedPerPrincipal}, {"requests_in_flight", l.RequestsInFlight},
	} {
		out = append(out, fmt.Sprintf("%s: %d", n.key, n.value))
	}
	if l.PermitTTLMS == 0 {
		return out
	}
	return append(out, "permit_ttl: "+(time.Duration(l.PermitTTLMS)*time.Millisecond).String())
}

// formatDiff returns every line that was removed from the log's text or added to it, and no other.
func formatDiff(logged, file []string) string {
	var out []string
	for _, d := range lcs.DiffLines(logged, file) {
		for _, line := range logged[d.Start:d.End] {
			out = append(out, "- "+strings.TrimRight(line, "\r"))
		}
		for _, line := range file[d.ReplStart:d.ReplEnd] {
			out = append(out, "+ "+strings.TrimRight(line, "\r"))
		}
	}
	return strings.Join(out, "\n")
}

// maxDiffLines limits the diff in an error, which a node repeats in its status.
const maxDiffLines = 200

func shortenDiff(diff string) string {
	lines := strings.Split(diff, "\n")
	if len(lines) <= maxDiffLines {
		return diff
	}
	return fmt.Sprintf("%s\n… and %d more changed lines", strings.Join(lines[:maxDiffLines], "\n"), len(lines)-maxDiffLines)
}
