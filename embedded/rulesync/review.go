package rulesync

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// A Review compares the configuration files with a recovered log (invariant S6). basis.json cannot
// answer that question, because the files and the log may have been saved at different times.
type Review struct {
	Differences []Difference

	home     *home.Home
	state    *aggregate.State
	settings home.Config
	// matching records the revisions of the files that match the log.
	matching []func(*home.Basis)
	// revision is the revision in effectd.yaml. If byRevision is true, it decides which side holds.
	revision   int64
	byRevision bool
}

// A Difference describes a file that would change the rules in the log.
type Difference struct {
	File string
	// Change lists the lines that loading the file would remove (-) and add (+).
	Change string
	// Outdated is true if the file matches an earlier revision. Otherwise it may be newer.
	Outdated bool
	// ByRevision is true if the revision in effectd.yaml decides, and not the owner: the file is
	// loaded unless it is outdated.
	ByRevision bool

	digest events.Digest // identifies the content among the earlier revisions
	// ownDigest is like digest, for limits that are not completed from the log. It is empty for other files.
	ownDigest events.Digest

	useLog  func() error
	useFile func() error // nil if the next start loads the file anyway
}

// ReviewFiles compares the files with the state at the end of the log. It calls `eachEntry` to read
// the earlier revisions, but only if a file differs. It changes nothing.
func ReviewFiles(h *home.Home, state *aggregate.State, eachEntry func(func(*events.Stored)) error) (*Review, error) {
	r := &Review{home: h, state: state}
	if !h.HoldsRules() {
		return r, nil
	}
	settings, err := h.LoadConfig()
	if err != nil {
		return nil, err
	}
	applied := state.Head().ConfigRevision
	r.revision, r.byRevision = settings.Revision, h.CheckUnwatched() != nil || applied > 0 && settings.Revision != applied
	r.comparePolicy()
	r.settings = settings
	r.compareLimits()
	if err := errors.Join(r.compareUsers(), r.compareOperations()); err != nil {
		return nil, err
	}
	for i := range r.Differences {
		// A user list in the data directory is not part of the revision.
		if d := &r.Differences[i]; r.byRevision && !d.Outdated && (d.File != h.UsersFile() || h.HasUsersInConfig()) {
			d.ByRevision, d.Outdated, d.digest, d.ownDigest = true, !acceptsRevision(state, r.revision), "", ""
		}
	}
	if !slices.ContainsFunc(r.Differences, func(d Difference) bool { return d.digest != "" && !d.Outdated }) {
		return r, nil
	}
	match := func(file string, digest events.Digest) {
		for i := range r.Differences {
			if d := &r.Differences[i]; d.File == file && (d.digest == digest || d.ownDigest == digest) {
				d.Outdated = true
			}
		}
	}
	return r, eachEntry(func(e *events.Stored) {
		for _, ev := range e.Events {
			switch d := ev.Data.(type) {
			case events.LedgerOpened:
				match(h.ConfigFile(), events.DigestOf(d.Limits))
			case events.LimitsChanged:
				match(h.ConfigFile(), events.DigestOf(d.Limits))
			case events.AccessChanged:
				match(h.UsersFile(), digestWithoutIDs(d.Users))
			case events.PolicyChanged:
				match(h.PolicyFile(), policyDigest(d.Policy))
			default:
			}
		}
	})
}

// Resolve makes the log's rules hold against the outdated files. The other files that differ are
// loaded at the next start if useFiles is true, and are treated as outdated if it is false. A file
// that is loaded by revision is loaded in either case. Limits that effectd.yaml omits keep the log's
// values from then on.
func (r *Review) Resolve(useFiles bool) error {
	if !r.home.HoldsRules() {
		return nil
	}
	if err := r.home.SetDefaultLimits(r.settings, r.state.Head().Limits); err != nil {
		return err
	}
	r.nameProfile()
	err := r.home.Rebase(func(b *home.Basis) {
		b.Config, b.Withheld = r.home.ConfigName(), nil
		for _, record := range r.matching {
			record(b)
		}
	})
	for _, d := range r.Differences {
		switch {
		case err != nil:
		case d.Outdated || !useFiles:
			err = d.useLog()
		case d.useFile != nil:
			err = d.useFile()
		}
	}
	return err
}

// A versioned is a file whose content replaces its previous revision in the log.
type versioned struct {
	base           func(*home.Basis) *home.Revision
	revision       int64
	digest, logged events.Digest // as a load computes them
	rewrite        func() error  // writes the log's revision to the file; nil if the file has other content too
}

// add records how a versioned file is resolved. If d is nil, the file matches the log.
func (r *Review) add(v versioned, d *Difference) {
	if d == nil {
		r.matching = append(r.matching, func(b *home.Basis) { *v.base(b) = home.Revision{Number: v.revision, SHA256: v.digest} })
		return
	}
	rebase := func(to home.Revision) error { return r.home.Rebase(func(b *home.Basis) { *v.base(b) = to }) }
	d.useFile = func() error { return rebase(home.Revision{Number: v.revision}) }
	d.useLog = func() error {
		// A file that cannot be replaced, as in a read-only directory, stays and is not loaded.
		if v.rewrite != nil && r.canEdit(d.File) && v.rewrite() == nil {
			return rebase(home.Revision{Number: v.revision, SHA256: v.logged})
		}
		return rebase(home.Revision{SHA256: v.digest})
	}
	r.Differences = append(r.Differences, *d)
}

// canEdit reports whether a file may be replaced or renamed. That would falsify a revision, and would
// cut a symbolic link off from later updates.
func (r *Review) canEdit(file string) bool {
	if file == r.home.UsersFile() {
		return !r.home.HasUsersInConfig()
	}
	_, err := os.Readlink(file)
	return err != nil && r.revision == 0 && !r.byRevision
}

func (r *Review) compareUsers() error {
	if !r.home.HoldsFiles() {
		return nil
	}
	basis, err := r.home.Basis()
	if err != nil {
		return err
	}
	users, unreadable := r.home.Users()
	logged := r.state.Users()
	v := versioned{base: func(b *home.Basis) *home.Revision { return &b.Users }, revision: r.state.AccessRevision(),
		digest: events.DigestOf(users), logged: events.DigestOf(logged), rewrite: func() error { return r.home.SetUsers(logged) }}
	switch {
	case unreadable != nil:
		r.add(v, &Difference{File: r.home.UsersFile(), Change: unreadable.Error()})
	case digestWithoutIDs(r.withoutRotations(users, basis.Rotated)) == digestWithoutIDs(logged):
		r.add(v, nil)
	default:
		r.add(v, &Difference{File: r.home.UsersFile(), digest: digestWithoutIDs(users), Change: diffLines(describeUsers(logged), describeUsers(users))})
	}
	return nil
}

// withoutRotations undoes the key rotations that `effectd user rotate` has made on top of the log's
// user list. They are how the owner regains access after a restore, and are known to be newer.
func (r *Review) withoutRotations(users []events.User, rotated map[string]string) []events.User {
	users = slices.Clone(users)
	for i := range users {
		u := &users[i]
		if known, ok := r.state.User(events.ActorOf(u.Tenant, u.Principal)); ok && u.PublicKey != known.PublicKey && isSameOrRotatedKey(rotated, u.PublicKey, known.PublicKey) {
			u.PublicKey, u.FormerKey, u.FormerUntil = known.PublicKey, known.FormerKey, known.FormerUntil
		}
	}
	return users
}

// digestWithoutIDs returns the digest of a user list without the identities, which the file may
// omit and the log fills in. The same holds for `log: false` where that is the default.
func digestWithoutIDs(users []events.User) events.Digest {
	users = home.WithLogDefaults(users, nil)
	for i := range users {
		users[i].ID = ""
	}
	return events.DigestOf(users)
}

// describeUsers is like [formatUserLines], but shows every setting that can differ.
func describeUsers(users []events.User) []string {
	lines := formatUserLines(users)
	for i, u := range users {
		if len(u.Groups) > 0 {
			lines[i] += " groups: " + strings.Join(u.Groups, ",")
		}
		if u.Email != "" {
			lines[i] += " email: " + u.Email
		}
		if u.Log != nil {
			lines[i] += fmt.Sprintf(" log: %t", *u.Log)
		}
		if u.ExpiresAt != 0 {
			lines[i] += " expires_at: " + u.ExpiresAt.String()
		}
		if u.FormerKey != "" {
			lines[i] += " former_key: " + u.FormerKey + " until " + u.FormerUntil.String()
		}
	}
	return lines
}

func (r *Review) comparePolicy() {
	logged, _, revision := r.state.Policy()
	text, unreadable := home.ReadPolicy(r.home.PolicyFile())
	v := versioned{base: func(b *home.Basis) *home.Revision { return &b.Policy }, revision: revision, digest: policyDigest(string(text)), logged: policyDigest(logged),
		rewrite: func() error { return r.home.SetPolicy(string(events.UnixLines([]byte(logged)))) }}
	switch {
	case unreadable != nil:
		r.add(v, &Difference{File: r.home.PolicyFile(), Change: unreadable.Error()})
	case v.digest == v.logged:
		r.add(v, nil)
	default:
		r.add(v, &Difference{File: r.home.PolicyFile(), digest: v.digest, Change: formatDiff(strings.Split(logged, "\n"), strings.Split(string(text), "\n"))})
	}
}

func (r *Review) compareLimits() {
	head := r.state.Head()
	limits := proposedLimits(r.home, head, r.settings.WithDefaultLimits(head.Limits))
	v := versioned{base: func(b *home.Basis) *home.Revision { return &b.Limits }, revision: max(head.LimitsRevision, 1), digest: events.DigestOf(limits)}
	if v.digest == events.DigestOf(head.Limits) {
		r.add(v, nil)
		return
	}
	r.add(v, &Difference{File: r.home.ConfigFile(), digest: v.digest, ownDigest: events.DigestOf(proposedLimits(r.home, head, r.settings)),
		Change: diffLines(formatLimitLines(head.Limits), formatLimitLines(limits))})
}

// compareOperations finds the registrations and retirements that the log does not have. An old file
// cannot undo either, so none of these files is ever outdated.
func (r *Review) compareOperations() error {
	registered := func(v OperationVersion) events.Digest {
		if known := r.state.Operation(v.Name, v.Number); known != nil {
			return known.Contract.Digest
		}
		return ""
	}
	files, _, err := r.home.OperationFiles()
	if err != nil {
		return err
	}
	for _, file := range files {
		d := Difference{File: file, useLog: func() error { return r.setAside(file, nil) }}
		switch c, err := loadContract(file, registered); {
		case err != nil:
			d.Change = err.Error()
		case registered(OperationVersion{c.Name, c.Version}) == "":
			d.Change = fmt.Sprintf("+ operation %s version %d", c.Name, c.Version)
			d.useLog = func() error { return r.setAside(file, []events.Digest{c.Digest}) }
		case registered(OperationVersion{c.Name, c.Version}) != c.Digest:
			d.Change = formatDiff(strings.Split(r.state.Operation(c.Name, c.Version).Contract.Text, "\n"), strings.Split(c.Text, "\n"))
		default:
			continue
		}
		r.Differences = append(r.Differences, d)
	}
	retired, err := r.home.Retired()
	var lines []string
	var pending []events.Digest
	if err != nil {
		lines = append(lines, err.Error())
	}
	contracts, _ := loadContractFiles(files, registered) // the invalid files are listed above
	for _, v := range withoutSkipped(retired, contracts, registered) {
		if known := r.state.Operation(v.Operation, v.Version); known == nil || !known.Retired {
			lines = append(lines, fmt.Sprintf("+ retire operation %s version %d", v.Operation, v.Version))
			pending = append(pending, events.DigestOf(v))
		}
	}
	if file := r.home.RetiredFile(); len(lines) > 0 {
		r.Differences = append(r.Differences, Difference{File: file, Change: strings.Join(lines, "\n"), useLog: func() error { return r.setAside(file, pending) }})
	}
	return nil
}

// setAside keeps a file from being loaded. If it cannot rename the file, it withholds the file's
// changes, which are nil for an invalid file.
func (r *Review) setAside(file string, changes []events.Digest) error {
	if r.canEdit(file) && os.Rename(file, file+".before") == nil {
		return atomicfile.Sync(filepath.Dir(file))
	}
	if changes == nil && !r.byRevision {
		return fmt.Errorf("%s cannot be loaded or set aside, and would prevent the next start; correct it or remove it", file)
	}
	return r.home.Rebase(func(b *home.Basis) { b.Withheld = slices.Concat(b.Withheld, changes) })
}

// diffLines lists the lines that only one side has, for lists whose order does not matter.
func diffLines(logged, file []string) string {
	only := func(in, other []string) []string {
		return slices.DeleteFunc(slices.Clone(in), func(line string) bool { return slices.Contains(other, line) })
	}
	return formatDiff(only(logged, file), only(file, logged))
}
