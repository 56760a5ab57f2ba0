package clientconfig

import "github.com/tailscale/hujson"

// A Draft is an editable copy of an entry, or an object inside that copy. Its edits keep the comments
// and the layout, and each has an inverse that restores the bytes.
type Draft interface {
	// Text returns the edited text. For TOML, that is the whole file.
	Text() string
	Clone() Draft

	// Names returns the names of the members, in order.
	Names() []string
	Has(name string) bool
	// Get returns the value of an existing member.
	Get(name string) Value
	// Scalar returns a string's content, or the text of another scalar. Otherwise it returns "".
	Scalar(name string) string
	// Strings returns the elements of a member that is an array of strings.
	Strings(name string) (list []string, ok bool)
	// Element returns an existing element of such an array.
	Element(name string, i int) Value
	// Child returns a member that is an object. Otherwise it returns an empty draft.
	Child(name string) Draft

	// Add adds a member after another one, or anywhere if that one is missing.
	Add(after, name string, v Value)
	// Set, Rename and Remove require that the member exists.
	Set(name string, v Value)
	Rename(from, to string)
	Remove(name string)

	// Command returns the command line, or nil if "command" or "args" has the wrong type. The methods
	// below require that it is not nil, and count its words from 0.
	Command() []string
	// Prepend puts words before the command line.
	Prepend(words []string)
	// Strip removes the first n words of a longer command line.
	Strip(n int)
	// Splice replaces the words from i up to j, where i is at least 2.
	Splice(i, j int, words ...string)
}

// A Value is a JSON or TOML value, spelled as in the file.
type Value string

// Quote returns a string as a value.
func Quote(s string) Value { return Value(hujson.String(s)) }

// A Dialect is a form of entries.
type Dialect int

// Most clients use the Common dialect.
const (
	Common   Dialect = iota
	Codex            // TOML, without variables
	Opencode         // "command" is the whole command line
)

// EnvMember returns the name of the member that sets a server's environment variables.
func (d Dialect) EnvMember() string {
	if d == Opencode {
		return "environment"
	}
	return "env"
}

// HeadersMember returns the name of the member that has a remote server's headers.
func (d Dialect) HeadersMember() string {
	if d == Codex {
		return "http_headers"
	}
	return "headers"
}

// LocalType returns the "type" of an entry that has a command.
func (d Dialect) LocalType() string {
	if d == Opencode {
		return "local"
	}
	return "stdio"
}

// Draft returns a copy of the entry. It is empty unless the entry is an object.
func (e *Entry) Draft() Draft {
	if e.Dialect == Codex {
		return e.file.toml.draft(e.Name)
	}
	d := draftOf(parseValue(Value(e.text)))
	d.isList = e.Dialect == Opencode
	d.keepsEmptyArgs = e.file.isGemini() || d.Has("type")
	return d
}

// Edit returns the file's text with the drafts for which change returns true.
func (f *File) Edit(change func(*Entry, Draft) bool) []byte {
	if doc := f.toml; doc != nil {
		for _, e := range f.Entries {
			if d := doc.draft(e.Name); change(e, d) {
				doc = d.doc
			}
		}
		return []byte(doc.text)
	}
	texts := map[*Entry]string{}
	for _, e := range f.Entries {
		if d := e.Draft(); change(e, d) {
			texts[e] = d.Text()
		}
	}
	return f.Replace(texts)
}
