package wrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Ledger describes what a ledger already contains. The zero value describes a new one.
type Ledger struct {
	Records    []*Record
	Users      []events.User
	Operations []wire.Operation // every registered version
}

// A Plan describes how one configuration file is wrapped.
type Plan struct {
	Record  *Record
	Servers []*Server // the selected servers

	file, original *clientconfig.File
	entries        map[*clientconfig.Entry]*serverRecord // the entries that use the ledger
	ledger         Ledger
}

// NewPlan selects the servers that are named in `only`, or all servers if it is empty.
func NewPlan(f *clientconfig.File, l Ledger, only []string) (*Plan, error) {
	for _, name := range only {
		if !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return e.Name == name }) {
			return nil, fmt.Errorf("--only: %s has no server named %q", f.Path, name)
		}
	}
	text, _, _ := Restore(f, l.Records)
	original, err := clientconfig.Parse(f.Path, text)
	if err != nil {
		return nil, err
	}
	p := &Plan{file: f, original: original, ledger: l, entries: map[*clientconfig.Entry]*serverRecord{}}
	p.Record = p.findRecord()
	claimed := map[*serverRecord]bool{}
	for _, e := range f.Entries {
		if known := findOriginal(l.Records, e); slices.Contains(p.Record.Servers, known) && !claimed[known] {
			p.entries[e], claimed[known] = known, true
		}
	}
	for i, e := range f.Entries {
		if len(only) > 0 && !slices.Contains(only, e.Name) {
			continue
		}
		s := &Server{Name: e.Name, entry: e, original: original.Entries[i], known: p.entries[e]}
		for _, known := range p.Record.Servers {
			if s.known == nil && !claimed[known] && known.Name == e.Name && known.Project == e.Project {
				s.known, claimed[known] = known, true
			}
		}
		if s.known == nil {
			s.known = &serverRecord{Key: uniqueName(cmp.Or(slug(e.Name), "server"), p.isKeyTaken)}
		}
		p.Servers = append(p.Servers, s)
	}
	return p, nil
}

// findRecord returns the file's record, or a new one whose user is named after the project.
func (p *Plan) findRecord() *Record {
	path, err := filepath.EvalSymlinks(p.file.Path)
	if err != nil {
		path = p.file.Path
	}
	if i := slices.IndexFunc(p.ledger.Records, func(r *Record) bool { return r.File == path }); i >= 0 {
		return p.ledger.Records[i]
	}
	dir := filepath.Dir(p.file.Path)
	if strings.HasPrefix(filepath.Base(dir), ".") {
		dir = filepath.Dir(dir)
	}
	user := uniqueName(strings.TrimSuffix("agent-"+slug(filepath.Base(dir)), "-"), func(name string) bool {
		return slices.ContainsFunc(p.ledger.Users, func(u events.User) bool { return string(u.Principal) == name }) ||
			slices.ContainsFunc(p.ledger.Records, func(r *Record) bool { return string(r.User) == name })
	})
	return &Record{File: path, User: events.Principal(user)}
}

func (p *Plan) isKeyTaken(key string) bool {
	return slices.ContainsFunc(p.Servers, func(s *Server) bool { return s.known.Key == key }) ||
		slices.ContainsFunc(p.ledger.Operations, func(o wire.Operation) bool { return strings.HasPrefix(string(o.Name), key+"_") })
}

var nonAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)

// slug returns up to 20 lower-case letters, digits and single hyphens.
func slug(name string) string {
	name = strings.TrimLeft(nonAlphanumeric.ReplaceAllString(strings.ToLower(name), "-"), "-")
	return strings.TrimRight(name[:min(len(name), 20)], "-")
}

func uniqueName(base string, isTaken func(string) bool) string {
	name := base
	for n := 2; isTaken(name); n++ {
		name = base + "-" + strconv.Itoa(n)
	}
	return name
}

// Inspect starts or connects to each server and lists its tools. It sets [Server.Left] for those
// that cannot be wrapped. The names in `plain` replace the earlier ones, unless `plain` is nil.
func (p *Plan) Inspect(ctx context.Context, getenv func(string) string, plain []string, timeout time.Duration) {
	var all errgroup.Group
	all.SetLimit(4)
	for _, s := range p.Servers {
		if s.plain = s.known.Plain; plain != nil {
			s.plain = s.ownNames(plain)
		}
		all.Go(func() error {
			s.Left = s.inspect(ctx, getenv, timeout)
			return nil
		})
	}
	_ = all.Wait() // always nil (invariant W5)
}

// Choices are the owner's statements about tools, each of which is named TOOL or SERVER/TOOL. A nil
// list keeps the earlier choices.
type Choices struct {
	ReadOnly, ErrorsFail []string
	TrustHints           bool
	// Ask, if set, asks whether to trust the hints for some of a server's new tools.
	Ask func(server string, tools []string) bool
}

// Choose marks the tools, and generates their operation files. It fails if a name matches no tool,
// unless it may belong to a server that was left as it was.
func (p *Plan) Choose(c Choices) error {
	for _, name := range slices.Concat(c.ReadOnly, c.ErrorsFail) {
		if !slices.ContainsFunc(p.Servers, func(s *Server) bool { return s.hasTool(name) || s.Left != nil }) {
			return fmt.Errorf("no server has a tool named %q", name)
		}
	}
	for _, s := range p.wrapped() {
		s.choose(c)
		s.Left = s.generate()
	}
	return nil
}

// wrapped returns the selected servers that can be wrapped.
func (p *Plan) wrapped() []*Server {
	return slices.DeleteFunc(slices.Clone(p.Servers), func(s *Server) bool { return s.Left != nil })
}

// IsEmpty reports whether none of the selected servers can be wrapped.
func (p *Plan) IsEmpty() bool { return len(p.wrapped()) == 0 }

// Install writes the secrets, operation files and policies, and calls `apply` to load them. If that
// fails, it puts the old files back, so that the node can still start. Otherwise it saves the record
// and the original configuration. It returns warnings about the policy.
func (p *Plan) Install(h *home.Home, apply func() error) (warnings []string, err error) {
	j := &journal{}
	if warnings, err = p.writeFiles(h, j); err == nil {
		err = apply()
	}
	if err != nil {
		return nil, errors.Join(err, j.undo())
	}
	for _, s := range p.wrapped() {
		s.known.Name, s.known.Project, s.known.Entry = s.Name, s.entry.Project, []byte(s.original.Text())
		s.known.Plain, s.known.Tools = s.plain, s.tools
		if p.entries[s.entry] = s.known; !slices.Contains(p.Record.Servers, s.known) {
			p.Record.Servers = append(p.Record.Servers, s.known)
		}
	}
	for _, known := range p.entries {
		if !slices.Contains(known.Dirs, h.Dir()) {
			known.Dirs = append(known.Dirs, h.Dir())
		}
	}
	if err := j.write(p.Record.OriginalFile(h), p.original.Text); err != nil {
		return nil, err
	}
	return warnings, p.Record.Save(h)
}

// Configuration returns the file's new text, whose entries run the given effectd program.
func (p *Plan) Configuration(h *home.Home, program string) []byte {
	texts := map[*clientconfig.Entry]string{}
	for e, known := range p.entries {
		if command := p.Record.command(program, h, known); !slices.Equal(e.Command(), command) {
			texts[e] = e.WithCommand(command)
		}
	}
	return p.file.Replace(texts)
}
