package wrap

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A place identifies an entry in a configuration file.
type place struct {
	File    string `json:"file"`
	Project string `json:"project,omitzero"`
	Name    string `json:"name"`
}

// isBeside reports whether two places differ at most in the entry's name.
func (p place) isBeside(other place) bool { return p.File == other.File && p.Project == other.Project }

func resolveLinks(path string) string {
	resolved, _ := filepath.EvalSymlinks(path) // empty on error
	return cmp.Or(resolved, path)
}

func placeOf(f *clientconfig.File, e *clientconfig.Entry) place {
	return place{File: resolveLinks(f.Path), Project: e.Project, Name: e.Name}
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}

// identify sets the checksums by which the server is compared with earlier ones. They stay empty
// if the entry cannot be launched, and then it is not imported.
func (s *Server) identify(getenv func(string) string) {
	s.launch, s.launchErr = s.original.Launch(getenv)
	if s.launchErr == nil {
		s.address = checksum(fmt.Appendf(nil, "%q %q", s.original.Address(), s.launch.Substituted))
		s.settings = checksum(fmt.Appendf(nil, "%q %q", s.launch.Env, s.launch.Headers))
	}
}

// findOrigins sets each server's origin (invariant W6). For an entry without an ID, it is a server
// with the same address, whose ID was last seen in one of the following ways.
func (p *Plan) findOrigins(all []*Server) {
	records := p.ledger.Records
	for _, s := range all {
		s.origin = records.find(parseCommand(s.entry).id)
	}
	isFree := func(s *Server, seen sighting) bool {
		known := records.find(seen.ID).server
		return known != nil && known.Address == s.address && !slices.ContainsFunc(all, func(other *Server) bool { return other.origin.server == known })
	}
	hasSettings := func(s *Server, seen sighting) bool { return records.find(seen.ID).original.Settings == s.settings }
	for _, matches := range []func(*Server, sighting) bool{
		// In this file, with the same settings. The name decides only between equal servers.
		func(s *Server, seen sighting) bool { return hasSettings(s, seen) && seen.Place == s.place },
		func(s *Server, seen sighting) bool { return hasSettings(s, seen) && seen.Place.isBeside(s.place) },
		// Unwrapped in a file that has gone. This proves nothing, so it gives only the steps.
		func(s *Server, seen sighting) bool {
			return hasSettings(s, seen) && seen.Unwrapped && isMissing(seen.Place.File)
		},
	} {
		for _, s := range all {
			for _, seen := range slices.Backward(records.sightings) {
				if s.origin.server == nil && isFree(s, seen) && matches(s, seen) {
					s.origin, s.seen = records.find(seen.ID), seen
				}
			}
		}
	}
}

// declareOrigin records the owner's statement that the server has the steps of an earlier one.
func (s *Server) declareOrigin(o origin) {
	s.isDeclaredSame = true
	if !o.server.sharesSteps(s.origin.server) {
		s.origin, s.seen = o, sighting{}
	}
}

// hasProvenOrigin reports whether the origin's ID is, or has been, in the server's own file, or
// whether the owner has named the origin.
func (s *Server) hasProvenOrigin() bool {
	return s.origin.server != nil && (s.isDeclaredSame || s.seen.ID == "" || s.seen.Place.isBeside(s.place))
}

// findRecord returns the record whose user the selected entries get.
func (p *Plan) findRecord() *Record {
	for _, servers := range [][]*Server{p.Servers, p.all} {
		for _, decides := range []func(*Server) bool{
			func(s *Server) bool { return s.origin.server.Place.File == p.path },
			(*Server).hasProvenOrigin,
			func(*Server) bool { return true },
		} {
			if i := slices.IndexFunc(servers, func(s *Server) bool { return s.origin.server != nil && decides(s) }); i >= 0 {
				return servers[i].origin.record
			}
		}
	}
	if i := slices.IndexFunc(p.ledger.Records.all, func(r *Record) bool { return r.File == p.path }); i >= 0 {
		return p.ledger.Records.all[i]
	}
	return p.newRecord()
}

// newRecord returns a record whose user is named after the project.
func (p *Plan) newRecord() *Record {
	dir := filepath.Dir(p.file.Path)
	if strings.HasPrefix(filepath.Base(dir), ".") {
		dir = filepath.Dir(dir)
	}
	user := uniqueName(strings.TrimSuffix("agent-"+slug(filepath.Base(dir)), "-"), func(name string) bool {
		return slices.ContainsFunc(p.ledger.Users, func(u events.User) bool { return string(u.Principal) == name }) ||
			slices.ContainsFunc(p.ledger.Records.all, func(r *Record) bool { return string(r.User) == name })
	})
	return &Record{File: p.path, User: events.Principal(user)}
}

// assignRecords gives each server its record. An entry that has stayed or moved keeps its own. A
// copy needs other operations, because they name its directory, but it shares the run.
func (p *Plan) assignRecords(all []*Server) {
	// An entry that has a server's settings comes before one that has changed them.
	p.claimRecords(all, false)
	p.claimRecords(all, true)
	for _, s := range all {
		from := s.origin.server
		if s.hasProvenOrigin() && s.origin.record != p.Record {
			s.Left = fmt.Errorf("it belongs to the user %s, and the other entries to %s; import it separately, with --only %s", s.origin.record.User, p.Record.User, words.ShellWord(s.Name))
		}
		if s.known != nil {
			continue
		}
		key := p.newKey(s, all)
		s.known = &serverRecord{Key: key, Run: key, Address: s.address}
		s.earlier = s.known
		if s.origin.record != p.Record || s.isSeparate {
			continue
		}
		if from.Address == s.address || s.isDeclaredSame {
			s.known.Run = from.Run
		}
		if from.Address == s.address && s.hasProvenOrigin() {
			s.earlier = from
		}
	}
}

// claimRecords gives the entries that have stayed or moved their own records.
func (p *Plan) claimRecords(all []*Server, allowsChange bool) {
	claim := func(s *Server, known *serverRecord) {
		isChanged := known.Settings != s.settings
		switch {
		case s.known != nil || known.Address != s.address || isChanged && !allowsChange || !slices.Contains(p.Record.Servers, known):
		case slices.ContainsFunc(all, func(other *Server) bool { return other.known == known }):
		case isChanged && s.isDeclaredNew && !s.isDeclaredSame:
			s.isSeparate = true
		default:
			s.known, s.earlier = known, known
		}
	}
	for _, s := range all {
		if s.origin.server != nil && s.origin.server.Place == s.place {
			claim(s, s.origin.server)
		}
	}
	for _, s := range all {
		from := s.origin.server
		if s.hasProvenOrigin() && (from.Place.isBeside(s.place) || (s.isDeclaredSame || s.seen.ID == "" || s.seen.Unwrapped) && p.hasLeft(from)) {
			claim(s, from)
		}
		// After a run without --write, the entry still has the ID of the server that it came from.
		for _, known := range p.Record.Servers {
			if from != nil && known.Place == s.place && known.Settings == s.settings && known.findOriginal(s.original.Text()) != nil &&
				(known.sharesSteps(from) || !s.isDeclaredSame && (from.Address != s.address || from.Settings != s.settings)) {
				claim(s, known)
			}
		}
	}
}

// hasLeft reports whether the file in which a server was last wrapped no longer has its ID.
func (p *Plan) hasLeft(known *serverRecord) bool {
	f, err := clientconfig.Read(known.Place.File)
	if err != nil {
		return isMissing(known.Place.File)
	}
	return !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool {
		return e.Project == known.Place.Project && p.ledger.Records.find(parseCommand(e).id).server == known
	})
}

func (p *Plan) newKey(s *Server, all []*Server) string {
	return uniqueName(cmp.Or(slug(s.Name), "server"), func(key string) bool {
		return slices.ContainsFunc(all, func(other *Server) bool { return other.known != nil && other.known.Key == key }) ||
			slices.ContainsFunc(p.ledger.Operations, func(o wire.Operation) bool { return strings.HasPrefix(string(o.Name), key+"_") })
	})
}
