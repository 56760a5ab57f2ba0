package wrap

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
	if s.launch, s.launchErr = s.original.Launch(getenv); s.launchErr == nil {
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
		// Unwrapped in this place, as the only candidate. Its key may have been renewed since.
		func(s *Server, seen sighting) bool {
			return seen.Unwrapped && seen.Place == s.place &&
				!slices.ContainsFunc(records.sightings, func(other sighting) bool { return other != seen && other.Place.isBeside(s.place) && isFree(s, other) })
		},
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

// hasProvenOrigin reports whether the origin's ID is, or has been, in the server's own file.
func (s *Server) hasProvenOrigin() bool {
	return s.origin.server != nil && (s.seen.ID == "" || s.seen.Place.isBeside(s.place))
}

// findRecord returns the record whose user the file's entries get.
func (p *Plan) findRecord(all []*Server) *Record {
	for _, decides := range []func(*Server) bool{
		func(s *Server) bool { return s.origin.server.Place.File == p.path },
		(*Server).hasProvenOrigin,
		func(*Server) bool { return true },
	} {
		if i := slices.IndexFunc(all, func(s *Server) bool { return s.origin.server != nil && decides(s) }); i >= 0 {
			return all[i].origin.record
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
	claim := func(s *Server, known *serverRecord) {
		if s.known == nil && known.Address == s.address && slices.Contains(p.Record.Servers, known) &&
			!slices.ContainsFunc(all, func(other *Server) bool { return other.known == known }) {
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
		if from != nil && s.origin.record != p.Record && s.seen.ID == "" {
			s.Left = fmt.Errorf("it was copied from %s, which has another user; run effectd wrap on that file instead", from.Place.File)
		}
		if s.hasProvenOrigin() && (from.Place.isBeside(s.place) || (s.seen.ID == "" || s.seen.Unwrapped) && p.hasLeft(from)) {
			claim(s, from)
		}
		// After a run without --write, the entry still has the ID of the server that it came from.
		for _, known := range p.Record.Servers {
			if o := known.findOriginal(s.original.Text()); from != nil && known.Place == s.place && o != nil && o.Settings == s.settings &&
				(known.Run == from.Run || from.Address != s.address) {
				claim(s, known)
			}
		}
	}
	for _, s := range all {
		if s.known != nil {
			continue
		}
		key := p.newKey(s, all)
		s.known = &serverRecord{Key: key, Run: key, Address: s.address}
		s.earlier = s.known
		if from := s.origin.server; s.origin.record == p.Record && from.Address == s.address {
			if s.known.Run = from.Run; s.hasProvenOrigin() {
				s.earlier = from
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
