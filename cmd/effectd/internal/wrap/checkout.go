package wrap

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

// projectFiles are the places in a project where clients look for servers.
var projectFiles = []string{".mcp.json", ".cursor/mcp.json", ".vscode/mcp.json", ".gemini/settings.json"}

// folderOf returns the project folder that a configuration file is in, without symbolic links.
func folderOf(file string) string {
	dir := filepath.Dir(file)
	if slices.Contains([]string{".cursor", ".vscode", ".gemini"}, filepath.Base(dir)) {
		dir = filepath.Dir(dir)
	}
	return resolveLinks(dir)
}

// FindOtherCheckout looks for the entry's file in dir, where the client has started the entry, and
// in its parents. If that file is in another project than the one in which the node runs the
// server, it returns the file and the node's folder (invariant W11). Otherwise both are empty.
func (r Records) FindOtherCheckout(id, dir, homeDir string) (file, wrappedIn string) {
	o := r.find(id)
	if o.server == nil || o.original.isRemote() {
		return "", ""
	}
	at := o.server.Place
	file = findEntryAround(id, resolveLinks(dir), at.File)
	wrappedIn = cmp.Or(at.Project, o.server.Folder, folderOf(at.File))
	switch {
	case file == "", isSameDirectory(folderOf(file), wrappedIn):
	case isSameDirectory(folderOf(file), homeDir): // the file applies to every project
	case o.server.Folder == "" && resolveLinks(file) == at.File: // 0.4.0 may have wrapped this link
	default:
		return file, wrappedIn
	}
	return "", ""
}

func isSameDirectory(a, b string) bool { return contains(a, b) && contains(b, a) }

// findEntryAround returns the nearest file that has the entry, in a usual place or in one like the
// wrapped file's. It returns "" if there is none.
func findEntryAround(id, dir, wrappedFile string) string {
	name := filepath.Base(wrappedFile)
	names := slices.Concat(projectFiles, []string{name, filepath.Join(filepath.Base(filepath.Dir(wrappedFile)), name)})
	hasID := func(e *clientconfig.Entry) bool { return e.Project == "" && parseCommand(e).id == id }
	for below := ""; dir != below; below, dir = dir, filepath.Dir(dir) {
		for _, name := range names {
			if f, err := clientconfig.Read(filepath.Join(dir, name)); err == nil && slices.ContainsFunc(f.Entries, hasID) {
				return f.Path
			}
		}
	}
	return ""
}

func (o *original) isRemote() bool {
	f, err := clientconfig.Parse("", []byte(`{"servers": {"": `+string(o.Text)+`}}`))
	return err == nil && f.Entries[0].Command() == nil
}
