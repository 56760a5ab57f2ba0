// Package clientconfig reads and edits the files in which MCP clients list their servers, as Claude
// Code, Claude Desktop, Codex, Cursor, Gemini CLI, opencode and VS Code define them.
//
// The package maintains the following invariants:
//
//	F1  [File.Replace] changes only the bytes of the given entries. Putting their old texts back
//	    gives the original file.
//	F2  [Entry.Expand] never guesses. If it cannot tell which value the client would use, it returns an
//	    error, which contains no value from the file.
package clientconfig

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tailscale/hujson"

	"github.com/effectd/effectd/events/base/atomicfile"
)

// A File is a client's configuration file.
type File struct {
	Path    string // absolute
	Text    []byte
	Entries []*Entry // in the order of the file

	toml *tomlDocument // nil for JSON
}

// An Entry configures one server.
type Entry struct {
	Name string
	// Project is the project whose section contains the entry, in a file with several projects.
	Project string
	Dialect Dialect

	file    *File
	section string // "mcpServers", "servers" or "mcp"
	text    []byte
	start   int            // offset of text in the file
	object  *hujson.Object // nil if the entry is not an object
}

const byteOrderMark = "\ufeff"

// ErrNoServers is the error for a file that is valid or empty, and has no entry.
var ErrNoServers = errors.New(`does not list any server under "mcpServers", "servers", "mcp" or "mcp_servers"`)

// Read reads and parses a file.
func Read(path string) (*File, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(path, text)
}

// Parse parses the text of the file at path, as TOML if its name ends in ".toml". It allows comments,
// trailing commas and a byte-order mark.
func Parse(path string, text []byte) (*File, error) {
	if before, _, found := bytes.Cut(text, []byte{0}); found {
		return nil, fmt.Errorf("%s is not UTF-8 text: line %d has a zero byte; if it is UTF-16, save it as UTF-8", path, 1+bytes.Count(before, []byte("\n")))
	}
	f := &File{Path: path, Text: text}
	parse := f.parseJSON
	if strings.EqualFold(filepath.Ext(path), ".toml") {
		parse = f.parseTOML
	}
	if err := parse(); err != nil {
		return nil, err
	}
	if len(f.Entries) == 0 {
		return nil, fmt.Errorf("%s %w", path, ErrNoServers)
	}
	return f, nil
}

// blankByteOrderMark returns a copy with spaces for the mark, which keep the offsets.
func blankByteOrderMark(text []byte) []byte {
	text = bytes.Clone(text)
	if bytes.HasPrefix(text, []byte(byteOrderMark)) {
		copy(text, "   ")
	}
	return text
}

func (f *File) parseJSON() error {
	source := append(blankByteOrderMark(f.Text), '\n') // ends a comment on the last line
	if hujson.Extra(source).IsValid() {
		return fmt.Errorf("%s is not valid JSON: it is empty, and %w", f.Path, ErrNoServers)
	}
	root, err := hujson.Parse(source)
	if err != nil {
		// An invalid literal is quoted in the error, and may be a credential.
		cause, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "hujson: "), "invalid literal:")
		if strings.HasSuffix(cause, ": ") {
			cause += "invalid value"
		}
		return fmt.Errorf("%s is not valid JSON: %s", f.Path, cause)
	}
	f.addSections(root, "")
	for _, m := range membersOf(root) {
		switch nameOf(m) {
		case "mcp":
			for _, inner := range membersOf(m.Value) {
				f.addMCPMember(inner)
			}
		case "projects": // Claude Code's .claude.json
			for _, project := range membersOf(m.Value) {
				f.addSections(project.Value, nameOf(project))
			}
		}
	}
	slices.SortFunc(f.Entries, func(a, b *Entry) int { return a.start - b.start })
	return nil
}

// addMCPMember adds the entries in a member of "mcp". Both opencode and VS Code's settings.json can
// have "servers" there, so the form of each entry decides.
func (f *File) addMCPMember(m hujson.ObjectMember) {
	if isOpencodeEntry(m.Value) {
		f.addEntry(m, "mcp", "")
		return
	}
	if nameOf(m) != "servers" {
		f.addSection(m, "")
		return
	}
	for _, server := range membersOf(m.Value) {
		d := draftOf(server.Value.Value)
		hasOneWordCommand := d.Scalar("command") != ""
		switch {
		case slices.Equal(d.Names(), []string{"enabled"}): // opencode switches another file's server
		case isOpencodeEntry(server.Value) && !hasOneWordCommand:
			f.addEntry(server, "mcp", "")
		default:
			f.addEntry(server, "servers", "")
		}
	}
}

// isOpencodeEntry tells opencode's entries under mcp.servers from those of VS Code.
func isOpencodeEntry(v hujson.Value) bool {
	d := draftOf(v.Value)
	_, isList := d.Strings("command")
	return isList || d.Scalar("type") == "local" || d.Scalar("type") == "remote"
}

func (f *File) addSections(parent hujson.Value, project string) {
	for _, section := range membersOf(parent) {
		f.addSection(section, project)
	}
}

func (f *File) addSection(section hujson.ObjectMember, project string) {
	if name := nameOf(section); name == "mcpServers" || name == "servers" {
		for _, m := range membersOf(section.Value) {
			f.addEntry(m, name, project)
		}
	}
}

func (f *File) addEntry(m hujson.ObjectMember, section, project string) {
	e := &Entry{Name: nameOf(m), Project: project, file: f, section: section, start: m.Value.StartOffset,
		text: f.Text[m.Value.StartOffset:m.Value.EndOffset]}
	e.object, _ = m.Value.Value.(*hujson.Object)
	if section == "mcp" {
		e.Dialect = Opencode
	}
	f.Entries = append(f.Entries, e)
}

func membersOf(v hujson.Value) []hujson.ObjectMember {
	if o, ok := v.Value.(*hujson.Object); ok {
		return o.Members
	}
	return nil
}

func nameOf(m hujson.ObjectMember) string { return m.Name.Value.(hujson.Literal).String() }

// Replace returns the file's text, with new values for the given entries (invariant F1).
func (f *File) Replace(texts map[*Entry]string) []byte {
	var out []byte
	done := 0
	for _, e := range f.Entries {
		if text, ok := texts[e]; ok {
			out = append(append(out, f.Text[done:e.start]...), text...)
			done = e.start + len(e.text)
		}
	}
	return append(out, f.Text[done:]...)
}

// Write replaces the file atomically, and keeps its permissions, any symbolic link to it and, if
// possible, its owner. It fails if the file has changed since it was read, because clients write
// to it too.
func (f *File) Write(text []byte) error {
	path, err := filepath.EvalSymlinks(f.Path)
	if err != nil {
		return err
	}
	current, err := os.ReadFile(path)
	info, statErr := os.Stat(path)
	switch {
	case err != nil || statErr != nil:
		return errors.Join(err, statErr)
	case bytes.Equal(current, text):
		return nil
	case !bytes.Equal(current, f.Text):
		return fmt.Errorf("another program has just changed %s; run the command again", f.Path)
	}
	if f.toml != nil { // it is edited as text, unlike JSON
		if _, err := Parse(f.Path, text); err != nil {
			return fmt.Errorf("the edit was not saved, because with it, %w; edit the file yourself", err)
		}
	}
	return atomicfile.Replace(path, 0o600, func(out *os.File) error {
		if old, ok := info.Sys().(*syscall.Stat_t); ok {
			_ = out.Chown(-1, int(old.Gid)) // fails unless the user is in that group
			_ = out.Chown(int(old.Uid), -1) // only root can give a file away
		}
		_, err := out.Write(text)
		return errors.Join(err, out.Chmod(info.Mode().Perm()))
	})
}

// launchMembers are the members of an entry that describe how to reach the original server.
var launchMembers = []string{"command", "args", "cwd", "env", "envFile", "dev", "url", "headers"}

// Command is like [Draft.Command], but returns nil unless the entry has the [Common] dialect.
func (e *Entry) Command() []string {
	if e.Dialect != Common {
		return nil
	}
	return e.Draft().Command()
}

// lastLineBreak returns the last line break in extra, with the indentation that follows it.
func lastLineBreak(extra hujson.Extra) string {
	at := bytes.LastIndexByte(extra, '\n')
	if at < 0 {
		return ""
	}
	end := len(extra) - len(bytes.TrimLeft(extra[at+1:], " \t"))
	if at > 0 && extra[at-1] == '\r' {
		at--
	}
	return string(extra[at:end])
}

// member returns one of the entry's members as standard JSON, or nil if it is absent or null. Like
// the clients, it takes the last member of that name.
func (e *Entry) member(name string) []byte {
	if e.object == nil {
		return nil
	}
	if v := findMember(e.object, name); v != nil && v.Value.Kind() != 'n' {
		return compact(*v)
	}
	return nil
}

func compact(v hujson.Value) []byte {
	v = v.Clone()
	v.Minimize()
	return v.Pack()
}
