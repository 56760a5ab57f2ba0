package wrap

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Records holds all of a ledger's records. The zero value is empty.
type Records struct {
	all       []*record
	sightings []sighting
}

// A sighting names a file in which an entry has had an ID.
type sighting struct {
	Place struct {
		File string `json:"file"` // without symbolic links
	} `json:"place"`
	ID string `json:"id"`
}

// A record describes what was wrapped from one configuration file, and from its copies.
type record struct {
	User    events.Principal `json:"user"`
	Task    events.TaskID    `json:"task"`
	Servers []struct {
		Key       string `json:"key"` // the `wrapped.server` of its operations
		Originals []struct {
			ID   string `json:"id"`
			Text []byte `json:"text"` // the entry before it was wrapped
		} `json:"originals"`
		Tools []struct {
			Operation  events.OperationName `json:"operation"`
			ErrorsFail bool                 `json:"errors_fail"`
		} `json:"tools"`
	} `json:"servers"`
}

// ReadRecords returns all of a ledger's records.
func ReadRecords(h *home.Home) (r Records, err error) {
	files, err := os.ReadDir(h.SecretsDir())
	if err != nil && !os.IsNotExist(err) {
		return r, err
	}
	for _, f := range files {
		var into any = &r.sightings
		if strings.HasPrefix(f.Name(), "wrap-") && filepath.Ext(f.Name()) == ".json" {
			r.all = append(r.all, &record{})
			into = r.all[len(r.all)-1]
		} else if f.Name() != "wrap.places.json" {
			continue
		}
		path := filepath.Join(h.SecretsDir(), f.Name())
		text, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			return Records{}, fmt.Errorf("read %s: %w", path, err)
		}
	}
	return r, nil
}

// find returns the original of the entry with this ID, and its record. Both are nil if there is none.
func (r Records) find(id string) (original []byte, in *record) {
	for _, record := range r.all {
		for _, s := range record.Servers {
			for _, o := range s.Originals {
				if o.ID == id {
					return o.Text, record
				}
			}
		}
	}
	return nil, nil
}

// Of returns the records of the entries that a file has, or has had.
func (r Records) Of(f *clientconfig.File) (own Records) {
	add := func(id string) {
		if _, record := r.find(id); record != nil && !slices.Contains(own.all, record) {
			own.all = append(own.all, record)
		}
	}
	for _, e := range f.Entries {
		add(parseCommand(e).id)
	}
	resolved, _ := filepath.EvalSymlinks(f.Path) // empty on error
	for _, seen := range r.sightings {
		if seen.Place.File == cmp.Or(resolved, f.Path) {
			add(seen.ID)
		}
	}
	return own
}

// IsEmpty reports whether there are no records.
func (r Records) IsEmpty() bool { return len(r.all) == 0 }

// FilesInUse returns the files that still have one of the ledger's entries. It cannot find a file
// that was moved or copied after it was last wrapped.
func (r Records) FilesInUse() []string {
	var paths []string
	for _, e := range r.sightings {
		paths = append(paths, e.Place.File)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool {
		return !hasEntry(path, func(id string) bool { _, record := r.find(id); return record != nil })
	})
}

// FindFile returns the first of the paths whose file has the entry with this ID, or "".
func FindFile(id string, paths []string) string {
	for _, path := range paths {
		if id != "" && hasEntry(path, func(other string) bool { return other == id }) {
			return path
		}
	}
	return ""
}

func hasEntry(path string, matches func(id string) bool) bool {
	f, err := clientconfig.ReadFound(path)
	return err == nil && slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return matches(parseCommand(e).id) })
}

// commandLength is the number of words in the command line of an unedited entry.
const commandLength = 15

// A wrappedCommand holds flags of a wrapped entry. They are empty if the entry is not wrapped.
type wrappedCommand struct{ id, data string }

func parseCommand(e *clientconfig.Entry) wrappedCommand {
	words := e.Command()
	valueOf := func(flag string) string {
		if i := slices.Index(words, flag); i >= 0 && i+1 < len(words) {
			return words[i+1]
		}
		return ""
	}
	c := wrappedCommand{id: valueOf("--entry"), data: valueOf("--data")}
	if c.id == "" || c.data == "" || words[1] != "mcp" {
		return wrappedCommand{}
	}
	return c
}

// DataDir returns the data directory of the file's first wrapped entry, or "" if it has none.
func DataDir(f *clientconfig.File) string {
	for _, e := range f.Entries {
		if c := parseCommand(e); c.data != "" {
			return c.data
		}
	}
	return ""
}
