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

// isVacant reports whether the place's entry no longer exists. It reads only the plan's own file.
func (p *Plan) isVacant(at place) bool {
	if at.File != p.path {
		return isMissing(at.File)
	}
	return !slices.ContainsFunc(p.file.Entries, func(e *clientconfig.Entry) bool { return e.Name == at.Name && e.Project == at.Project })
}

// findOrigins sets each server's origin, and the plan's record (invariant W6).
func (p *Plan) findOrigins(all []*Server) {
	records := p.ledger.Records
	for _, s := range all {
		id := parseCommand(s.entry).id
		s.origin = records.find(cmp.Or(id, records.findLastID(s.place)))
		if p.Record == nil && s.origin.server != nil && s.origin.server.Place.File == p.path {
			p.Record = s.origin.record
		}
	}
	for _, r := range records.all {
		if p.Record == nil && r.File == p.path && !slices.ContainsFunc(all, func(s *Server) bool { return s.origin.record != nil }) {
			p.Record = r
		}
	}
	for _, s := range all {
		p.Record = cmp.Or(p.Record, s.origin.record)
	}
	for _, s := range all {
		if s.origin.server == nil {
			s.origin, s.isGuessed = p.guessOrigin(s, all), true
			p.Record = cmp.Or(p.Record, s.origin.record)
		}
	}
	if p.Record == nil {
		p.Record = p.newRecord()
	}
}

// guessOrigin looks for an abandoned server that had the same text, because an entry that was
// unwrapped and then moved or renamed has nothing else in common with its record.
func (p *Plan) guessOrigin(s *Server, all []*Server) origin {
	for _, r := range p.ledger.Records.all {
		for _, known := range r.Servers {
			at := known.Place
			isInUse := slices.ContainsFunc(r.Servers, func(other *serverRecord) bool { return other.Run == known.Run && !p.isVacant(other.Place) }) ||
				slices.ContainsFunc(all, func(other *Server) bool { return other.origin.server == known })
			if o := known.findOriginal(s.original.Text()); o != nil && !isInUse && cmp.Or(p.Record, r) == r && (at.Name == s.Name || at.File == p.path) {
				return origin{r, known, o}
			}
		}
	}
	return origin{}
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
		if s.known == nil && !slices.ContainsFunc(all, func(other *Server) bool { return other.known == known }) {
			s.known, s.earlier = known, known
		}
	}
	for _, s := range all {
		if s.origin.record == p.Record && s.origin.server.Place == s.place {
			claim(s, s.origin.server)
		}
	}
	for _, s := range all {
		from := s.origin.server
		switch {
		case from == nil:
			continue
		case s.origin.record != p.Record && parseCommand(s.entry).id != "":
			s.Left = fmt.Errorf("it was copied from %s, which has another user; run effectd wrap on that file instead", from.Place.File)
			continue
		case s.origin.record != p.Record:
			s.warnings = append(s.warnings, "it had another user in "+from.Place.File+", so a step from before counts as a new call")
			continue
		case !s.isGuessed && p.isVacant(from.Place):
			claim(s, from)
		}
		for _, known := range p.Record.Servers {
			if known.Place == s.place && known.Run == from.Run {
				claim(s, known)
			}
		}
		if s.known == nil {
			s.known = &serverRecord{Key: p.newKey(s, all), Run: from.Run}
			s.warnings = append(s.warnings, fmt.Sprintf("it shares its steps with the server %s of %s, so that none of them is performed again",
				from.Place.Name, from.Place.File))
			if !s.isGuessed { // invariant W2
				s.earlier = from
			}
		}
	}
	for _, s := range all {
		if s.known == nil {
			key := p.newKey(s, all)
			s.known = &serverRecord{Key: key, Run: key}
		}
		s.earlier = cmp.Or(s.earlier, s.known)
	}
}

func (p *Plan) newKey(s *Server, all []*Server) string {
	return uniqueName(cmp.Or(slug(s.Name), "server"), func(key string) bool {
		return slices.ContainsFunc(all, func(other *Server) bool { return other.known != nil && other.known.Key == key }) ||
			slices.ContainsFunc(p.ledger.Operations, func(o wire.Operation) bool { return strings.HasPrefix(string(o.Name), key+"_") })
	})
}
