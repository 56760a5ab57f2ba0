package wrap

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Report describes what happened to one server.
type Report struct {
	Name    string `json:"name"`
	Wrapped bool   `json:"wrapped"`
	Reason  string `json:"reason,omitzero"` // why the entry was left as it was
	// The remaining fields are set only for a server that was imported.
	Reads     []string `json:"reads,omitempty"`
	Writes    []string `json:"writes,omitempty"`
	Suggested []string `json:"suggested_read_only,omitempty"` // writes that the server calls read-only
	Changed   int      `json:"changed,omitzero"`              // operations that were added, changed or retired
	Secrets   []string `json:"secrets,omitempty"`             // variables and headers
	Warnings  []string `json:"warnings,omitempty"`
}

// Reports returns a report for each selected server, given the ledger's and the user's directories.
func (p *Plan) Reports(data, homeDir string) (all []Report) {
	for _, s := range p.Servers {
		r := Report{Name: s.Name, Wrapped: p.entries[s.entry].original != nil || p.ledger.Records.Has(parseCommand(s.entry).id)}
		if s.Left != nil {
			r.Reason = strings.ToValidUTF8(s.Left.Error(), "\uFFFD")
			all = append(all, r)
			continue
		}
		r.Changed, r.Secrets, r.Warnings = s.changed, slices.Sorted(maps.Keys(s.values)), slices.Clone(s.warnings)
		for _, c := range s.candidates {
			if c.ReadOnly {
				r.Reads = append(r.Reads, c.Source)
			} else {
				r.Writes = append(r.Writes, c.Source)
				if c.LooksReadOnly {
					r.Suggested = append(r.Suggested, c.Source)
				}
			}
		}
		if len(s.dropped) > 0 {
			r.Warnings = append(r.Warnings, "its "+strings.Join(s.dropped, " and ")+" are not passed on to the agent")
		}
		if dir := s.findDirectoryAround(data, homeDir); dir != "" {
			r.Warnings = append(r.Warnings, "it is given "+dir+", which contains the ledger, so the agent may be able to read the ledger's keys and "+
				"approve its own writes; give the server a smaller directory, or use --data with a directory outside of it")
		}
		all = append(all, r)
	}
	return all
}

// Unprotected returns the file's servers, selected or not, whose calls do not pass through effectd.
func (p *Plan) Unprotected() (names []string) {
	for _, s := range p.all {
		if p.entries[s.entry].original == nil && parseCommand(s.entry).id == "" && !runsEffectd(s.entry) {
			names = append(names, s.Name)
		}
	}
	return names
}

// findDirectoryAround returns a directory in the server's arguments or variables that contains the
// ledger, or "".
func (s *Server) findDirectoryAround(data, homeDir string) string {
	var values []string
	for _, name := range slices.Sorted(maps.Keys(s.launch.Env)) {
		if name != "HOME" && name != "PATH" && name != "TMPDIR" {
			values = append(values, s.launch.Env[name])
		}
	}
	for _, value := range append(values, s.launch.Command...) {
		// The parts cover --root=DIR, lists of directories, and the mounts of a container.
		for _, dir := range append(strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune("=,:; ", r) }), value) {
			if dir == "~" || strings.HasPrefix(dir, "~/") {
				dir = homeDir + dir[1:]
			} else if dir != "" && !filepath.IsAbs(dir) {
				dir = filepath.Join(s.launch.Dir, dir)
			}
			if contains(dir, data) {
				return dir
			}
		}
	}
	return ""
}

// contains reports whether path is dir or is below it, following symbolic links.
func contains(dir, path string) bool {
	outer, err := os.Stat(dir)
	path, pathErr := filepath.EvalSymlinks(path)
	for err == nil && pathErr == nil {
		if inner, err := os.Stat(path); err == nil && os.SameFile(outer, inner) {
			return true
		}
		if path == filepath.Dir(path) {
			break
		}
		path = filepath.Dir(path)
	}
	return false
}
