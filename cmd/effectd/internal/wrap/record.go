package wrap

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Records holds all of a ledger's records. They are kept among its secrets, because the original
// entries contain credentials. The zero value is empty.
type Records struct {
	all       []*Record
	sightings []sighting // oldest first
}

// A sighting records that an entry in some place was given an ID, or was unwrapped and lost it.
type sighting struct {
	Place     place  `json:"place"`
	ID        string `json:"id"`
	Unwrapped bool   `json:"unwrapped,omitzero"`
}

// A Record describes what has been wrapped from one configuration file, and from its copies.
type Record struct {
	File string           `json:"file"`
	User events.Principal `json:"user"`
	Task events.TaskID    `json:"task,omitzero"`
	// RunPrefix is the user's first task. A user that is added again cannot use the earlier runs.
	RunPrefix string          `json:"run_prefix,omitzero"`
	Servers   []*serverRecord `json:"servers"`
}

type serverRecord struct {
	// Key identifies the server in the ledger. Its operations are named KEY_TOOL, and a key has no
	// underscore, so the operations of two servers never have the same name.
	Key       string      `json:"key"`
	Run       string      `json:"run"` // Key, or the Run of the server whose steps this one shares
	Place     place       `json:"place"`
	Folder    string      `json:"folder,omitzero"` // see [folderOf]; 0.4.0 did not record it
	Originals []*original `json:"originals"`       // every version, because a copy can name an old one
	Address   string      `json:"address"`         // see [Server.identify]; it never changes
	Settings  string      `json:"settings"`        // the checksum of the variables and headers that are in use
	// IsReplaced is set if a later server has taken over the entry and its steps.
	IsReplaced bool         `json:"replaced,omitzero"`
	Plain      []string     `json:"plain,omitempty"`
	Tools      []toolRecord `json:"tools"`
}

// An original is the text of an entry before it was wrapped.
type original struct {
	ID       string `json:"id"`
	Text     []byte `json:"text"`
	Settings string `json:"settings"` // the checksum of its variables and headers
}

func (s *serverRecord) findOriginal(text string) *original {
	if i := slices.IndexFunc(s.Originals, func(o *original) bool { return string(o.Text) == text }); i >= 0 {
		return s.Originals[i]
	}
	return nil
}

// An origin is an original, with the records that contain it. The zero value means none.
type origin struct {
	record   *Record
	server   *serverRecord
	original *original
}

type toolRecord struct {
	Name       string `json:"name"`
	Operation  string `json:"operation"`
	ReadOnly   bool   `json:"read_only,omitzero"`
	ByHint     bool   `json:"by_hint,omitzero"` // the tool is a read only while the server calls it one
	ErrorsFail bool   `json:"errors_fail,omitzero"`
}

// The names of these files are not valid names of secrets, so no operation can send them.
func (r *Record) path(h *home.Home, extension string) string {
	return filepath.Join(h.SecretsDir(), "wrap-"+string(r.User)+extension)
}

// TokenFile returns the path of the agent's token.
func (r *Record) TokenFile(h *home.Home) string { return r.path(h, ".token") }

// Save writes the record.
func (r *Record) Save(h *home.Home) error { return writeJSON(r.path(h, ".json"), r) }

func writeJSON(path string, v any) error {
	text, err := json.Marshal(v, jsontext.Multiline(true))
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(text, '\n'), 0o600)
}

const placesName = "wrap.places.json"

// ReadRecords returns all of a ledger's records.
func ReadRecords(h *home.Home) (r Records, err error) {
	files, err := os.ReadDir(h.SecretsDir())
	if err != nil && !os.IsNotExist(err) {
		return r, err
	}
	for _, f := range files {
		var into any = &r.sightings
		if strings.HasPrefix(f.Name(), "wrap-") && filepath.Ext(f.Name()) == ".json" {
			r.all = append(r.all, &Record{})
			into = r.all[len(r.all)-1]
		} else if f.Name() != placesName {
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

// IsEmpty reports whether nothing was ever wrapped with the ledger.
func (r Records) IsEmpty() bool { return len(r.all) == 0 }

// Has reports whether the ledger has the original of the entry with this ID.
func (r Records) Has(id string) bool { return r.find(id).original != nil }

func (r Records) find(id string) origin {
	for _, record := range r.all {
		for _, s := range record.Servers {
			if i := slices.IndexFunc(s.Originals, func(o *original) bool { return o.ID == id }); i >= 0 {
				return origin{record, s, s.Originals[i]}
			}
		}
	}
	return origin{}
}

func (r Records) findKey(key string) origin {
	for _, record := range r.all {
		if i := slices.IndexFunc(record.Servers, func(s *serverRecord) bool { return s.Key == key }); i >= 0 {
			return origin{record: record, server: record.Servers[i]}
		}
	}
	return origin{}
}

// addSighting adds a sighting, which replaces the earlier ones of its server in the same file.
func (r *Records) addSighting(seen sighting) {
	r.sightings = append(slices.DeleteFunc(r.sightings, func(old sighting) bool {
		return old.Place.isBeside(seen.Place) && r.find(old.ID).server == r.find(seen.ID).server
	}), seen)
}

func (r Records) savePlaces(h *home.Home) error {
	return writeJSON(filepath.Join(h.SecretsDir(), placesName), r.sightings)
}

// FilesInUse returns the files that still have one of the ledger's entries. It cannot find a file
// that was moved or copied after it was last wrapped.
func (r Records) FilesInUse() []string {
	var paths []string
	for _, e := range r.sightings {
		paths = append(paths, e.Place.File)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool {
		f, err := clientconfig.Read(path)
		return err != nil || !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return r.Has(parseCommand(e).id) })
	})
}

// command returns the command line of a wrapped entry. The run does not change with the task, so that
// the ledger still recognizes a step after the task has been replaced.
func (o origin) command(program, data, tokenFile string) []string {
	task, run := string(o.record.Task), cmp.Or(o.record.RunPrefix, string(o.record.User))+"."+o.server.Run
	return []string{program, "mcp", "--server", o.server.Key, "--entry", o.original.ID, "--task", task, "--run-id", run,
		"--start", "--data", data, "--api-token-file", tokenFile}
}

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
