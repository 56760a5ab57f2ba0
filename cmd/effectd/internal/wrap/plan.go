package wrap

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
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
	Records    Records
	Users      []events.User
	Operations []wire.Operation // every registered version
	Calls      Calls
}

// A Plan describes how one configuration file is wrapped.
type Plan struct {
	Record  *Record
	Servers []*Server // the selected servers

	all            []*Server // also those that are not selected
	file, original *clientconfig.File
	path           string                         // the file's path, without symbolic links
	entries        map[*clientconfig.Entry]origin // the entries that use the record's user
	ledger         Ledger
}

// A Selection holds the owner's statements about the file's servers.
type Selection struct {
	Only          []string // empty for all servers
	NewOperations []string
	SameAs        []string // as SERVER=KEY
}

// NewPlan selects the servers, and relates them to the ledger's earlier ones.
func NewPlan(f *clientconfig.File, l Ledger, c Selection, getenv func(string) string) (*Plan, error) {
	sameAs := map[string]origin{}
	for _, pair := range c.SameAs {
		i := strings.LastIndex(pair, "=")
		o := l.Records.findKey(pair[i+1:])
		if i < 0 || o.server == nil {
			return nil, fmt.Errorf("--same-as: %q does not have the form SERVER=EARLIER, with one of the ledger's servers as EARLIER", pair)
		}
		sameAs[pair[:i]] = o
	}
	for _, name := range slices.Concat(c.Only, c.NewOperations, slices.Sorted(maps.Keys(sameAs))) {
		if !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return e.Name == name }) {
			return nil, fmt.Errorf("%s has no server named %q", f.Path, name)
		}
	}
	original, err := clientconfig.Parse(f.Path, l.Records.restoreAll(f))
	if err != nil {
		return nil, err
	}
	p := &Plan{file: f, original: original, path: resolveLinks(f.Path), ledger: l, entries: map[*clientconfig.Entry]origin{}}
	for i, e := range f.Entries {
		s := &Server{Name: e.Name, entry: e, original: original.Entries[i], place: placeOf(f, e), isDeclaredNew: slices.Contains(c.NewOperations, e.Name)}
		s.identify(getenv)
		p.all = append(p.all, s)
		if len(c.Only) == 0 || slices.Contains(c.Only, s.Name) {
			p.Servers = append(p.Servers, s)
		}
	}
	p.findOrigins(p.all)
	for _, s := range p.all {
		if o, ok := sameAs[s.Name]; ok {
			s.declareOrigin(o)
		}
	}
	p.Record = p.findRecord()
	p.assignRecords(p.all)
	for _, e := range f.Entries {
		if o := l.Records.find(parseCommand(e).id); o.record == p.Record {
			p.entries[e] = o
		}
	}
	return p, nil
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
	for _, s := range p.wrapped() {
		s.plain = slices.Clone(s.earlier.Plain)
		if plain != nil {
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
		s.Left = s.generate(p.listSecrets(s))
	}
	return nil
}

// listSecrets returns a server's secrets, and the credentials of the file's other servers, by the
// names that --plain takes.
func (p *Plan) listSecrets(s *Server) map[string]string {
	secrets := maps.Clone(s.values)
	for _, other := range p.Servers {
		for name, value := range other.values {
			if other != s && credentialName.MatchString(name) && !canOccurByChance(value) && secrets[name] != value {
				secrets[other.Name+"/"+name] = value
			}
		}
	}
	return secrets
}

// wrapped returns the selected servers that can be wrapped.
func (p *Plan) wrapped() []*Server {
	return slices.DeleteFunc(slices.Clone(p.Servers), func(s *Server) bool { return s.Left != nil })
}

// IsEmpty reports whether none of the selected servers can be wrapped.
func (p *Plan) IsEmpty() bool { return len(p.wrapped()) == 0 }

// SpareWaitingCalls leaves every server as it was whose import would cancel calls. The
// directory is nil for a new ledger.
func (p *Plan) SpareWaitingCalls(h *home.Home) error {
	waiting := map[events.OperationName]int{}
	for _, x := range p.ledger.Calls.Open {
		if IsWaiting(x) {
			waiting[x.Operation]++
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	for _, s := range p.wrapped() {
		changes, err := s.planOperations(h, p.ledger.Operations)
		if err != nil {
			return err
		}
		n := len(p.listAbandonedCalls(s))
		for _, c := range changes {
			n += waiting[events.OperationName(c.retires)]
		}
		if n > 0 {
			s.Left = fmt.Errorf("it has changed, and importing it would cancel waiting calls (%d); approve or deny those first, or pass --write", n)
		}
	}
	return nil
}

// Install writes the secrets, operation files and policies, and calls `apply` to load them. If that
// fails, it puts the old files back, so that the node can still start. Otherwise it saves the record
// and the original configuration. It returns warnings about the policy.
func (p *Plan) Install(h *home.Home, apply func([]events.OperationName) error) (warnings []string, err error) {
	j := &journal{}
	if warnings, err = p.writeFiles(h, j); err == nil {
		err = apply(p.operations())
	}
	if err != nil {
		return nil, errors.Join(err, j.undo())
	}
	for _, s := range p.wrapped() {
		p.remember(s)
	}
	if isMissing(p.Record.File) {
		p.Record.File = p.path
	}
	if err := errors.Join(j.write(p.OriginalFile(h), p.original.Text), p.ledger.Records.savePlaces(h)); err != nil {
		return nil, err
	}
	return warnings, p.Record.Save(h)
}

// remember adds an imported server to the records.
func (p *Plan) remember(s *Server) {
	known := s.known
	o := known.findOriginal(s.original.Text())
	if o == nil {
		o = &original{ID: strings.ToLower(rand.Text()[:16]), Text: []byte(s.original.Text())}
		known.Originals = append(known.Originals, o)
	}
	o.Settings, known.Place, known.Plain, known.Tools = s.settings, s.place, s.plain, s.tools
	known.Settings, known.IsReplaced, known.Folder = s.settings, false, folderOf(p.file.Path)
	for _, old := range s.leftBehind {
		old.IsReplaced = old.sharesSteps(known)
	}
	p.entries[s.entry] = (origin{p.Record, known, o})
	if !slices.Contains(p.Record.Servers, known) {
		p.Record.Servers = append(p.Record.Servers, known)
	}
	records := &p.ledger.Records
	records.sightings = slices.DeleteFunc(records.sightings, func(seen sighting) bool { return seen == s.seen })
	records.addSighting(sighting{Place: s.place, ID: o.ID})
}

// OriginalFile returns the path of the copy of the original configuration.
func (p *Plan) OriginalFile(h *home.Home) string {
	if p.Record.File != p.path {
		return p.Record.path(h, "."+checksum([]byte(p.path))+".original")
	}
	return p.Record.path(h, ".original")
}

// operations returns the operations of the tools that the wrapped servers have or used to have.
func (p *Plan) operations() (names []events.OperationName) {
	for _, s := range p.wrapped() {
		for _, tool := range slices.Concat(s.tools, s.known.Tools) {
			names = append(names, events.OperationName(tool.Operation))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Configuration returns the file's new text, whose entries run the given effectd program.
func (p *Plan) Configuration(h *home.Home, program string) []byte {
	return p.file.Replace(p.rewriteEntries(h, program))
}

func (p *Plan) rewriteEntries(h *home.Home, program string) map[*clientconfig.Entry]string {
	texts := map[*clientconfig.Entry]string{}
	for e, o := range p.entries {
		if command := o.command(program, h.Dir(), p.Record.TokenFile(h)); !slices.Equal(e.Command(), command) {
			texts[e] = e.WithCommand(command)
		}
	}
	return texts
}

// Write replaces the file with [Plan.Configuration]. It returns warnings about lost edits.
func (p *Plan) Write(h *home.Home, program string) (warnings []string, err error) {
	texts := p.rewriteEntries(h, program)
	var lost []string
	for _, e := range p.file.Entries {
		o := p.ledger.Records.find(parseCommand(e).id)
		if o.original == nil || texts[e] == "" {
			continue
		}
		text, edits := o.restore(e)
		if slices.Contains(edits.Merged, "env") && text != string(p.entries[e].original.Text) { // the entry was not imported
			edits.Unmerged = append(edits.Unmerged, "env")
		}
		lost = append(lost, qualify(e, edits.Unmerged)...)
	}
	if warnings, err = saveEdits(h, p.file, lost); err != nil {
		return nil, err
	}
	return warnings, p.file.Write(p.file.Replace(texts))
}
