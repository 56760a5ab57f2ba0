package wrap

import (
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
	"github.com/effectd/effectd/events/atomicfile"
)

// A Record describes what has been wrapped from one configuration file. It is kept among the
// ledger's secrets, because the original entries contain credentials.
type Record struct {
	File    string           `json:"file"`
	User    events.Principal `json:"user"`
	Task    events.TaskID    `json:"task,omitzero"`
	Servers []*serverRecord  `json:"servers"`
}

type serverRecord struct {
	// Key identifies the server in the ledger. Its operations are named KEY_TOOL, and a key has no
	// underscore, so the operations of two servers never have the same name.
	Key     string       `json:"key"`
	Name    string       `json:"name"`
	Project string       `json:"project,omitzero"`
	Entry   []byte       `json:"entry"` // the original text
	Dirs    []string     `json:"dirs"`  // the paths by which new entries have named this ledger
	Plain   []string     `json:"plain,omitempty"`
	Tools   []toolRecord `json:"tools"`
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

// OriginalFile returns the path of the copy of the original configuration.
func (r *Record) OriginalFile(h *home.Home) string { return r.path(h, ".original") }

// Save writes the record.
func (r *Record) Save(h *home.Home) error {
	text, err := json.Marshal(r, jsontext.Multiline(true))
	if err != nil {
		return err
	}
	return atomicfile.Write(r.path(h, ".json"), append(text, '\n'), 0o600)
}

// Records returns all of a ledger's records.
func Records(h *home.Home) (all []*Record, err error) {
	files, err := os.ReadDir(h.SecretsDir())
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), "wrap-") || filepath.Ext(f.Name()) != ".json" {
			continue
		}
		path, r := filepath.Join(h.SecretsDir(), f.Name()), &Record{}
		text, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(text, r)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		all = append(all, r)
	}
	return all, nil
}

// command returns the command line of a server's new entry.
func (r *Record) command(program string, h *home.Home, s *serverRecord) []string {
	return []string{program, "mcp", "--server", s.Key, "--task", string(r.Task), "--run-id", string(r.Task) + "." + s.Key,
		"--start", "--data", h.Dir(), "--api-token-file", r.TokenFile(h)}
}

// parseCommand returns the server's key and the data directory, or empty strings if the entry has
// not been wrapped.
func parseCommand(e *clientconfig.Entry) (key, data string) {
	words := e.Command()
	valueOf := func(flag string) string {
		if i := slices.Index(words, flag); i >= 0 && i+1 < len(words) {
			return words[i+1]
		}
		return ""
	}
	key, data = valueOf("--server"), valueOf("--data")
	if key == "" || data == "" || words[1] != "mcp" || !slices.Contains(words, "--start") {
		return "", ""
	}
	return key, data
}

// DataDir returns the data directory of the file's first wrapped entry, or "" if it has none.
func DataDir(f *clientconfig.File) string {
	for _, e := range f.Entries {
		if _, data := parseCommand(e); data != "" {
			return data
		}
	}
	return ""
}

// findOriginal returns the record of a wrapped entry, or nil. It searches the records of all files,
// because a project can be moved or copied.
func findOriginal(records []*Record, e *clientconfig.Entry) *serverRecord {
	key, data := parseCommand(e)
	for _, r := range records {
		// A new ledger in the same directory can give the same key to another project's server.
		isOwn := slices.ContainsFunc(e.Command(), func(word string) bool { return filepath.Base(word) == "wrap-"+string(r.User)+".token" })
		for _, s := range r.Servers {
			if isOwn && s.Key == key && slices.Contains(s.Dirs, data) {
				return s
			}
		}
	}
	return nil
}

// Restore returns the file's text with the original of every wrapped entry. It also returns the
// names of those entries, and of the wrapped entries whose original is not among the records.
func Restore(f *clientconfig.File, records []*Record) (text []byte, restored, foreign []string) {
	originals := map[*clientconfig.Entry]string{}
	for _, e := range f.Entries {
		if s := findOriginal(records, e); s != nil {
			originals[e], restored = string(s.Entry), append(restored, e.Name)
		} else if key, _ := parseCommand(e); key != "" {
			foreign = append(foreign, e.Name)
		}
	}
	return f.Replace(originals), restored, foreign
}
