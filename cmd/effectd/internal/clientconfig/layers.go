package clientconfig

import (
	"errors"
	"path/filepath"
	"slices"
)

// Layers holds the files that clients may load together with the files that are being edited.
//
// Codex and opencode merge the entries of one name key by key: a later file replaces each string and
// list that it sets, and inherits the others. Claude Code and Gemini CLI take a whole entry from one
// file. The zero value has no files.
type Layers struct {
	files []layerFile // in the order of their sources
}

type layerFile struct {
	source
	target   string // the path without symbolic links
	file     *File  // nil if it cannot be read
	isEdited bool
}

// A Layer is an entry that a client may merge with another one of its name.
type Layer struct {
	*Entry
	Path     string
	IsAbove  bool // it overrides the other entry
	IsEdited bool // its file is among those that are being edited
}

// ReadLayers reads the layers around the edited files, for sessions in the given absolute directories.
// It includes a project that is not trusted, because that can change without another run of effectd.
func ReadLayers(edited []*File, dirs []string, getenv func(string) string) Layers {
	l := readSources(listSources(dirs, getenv), edited, getenv)
	if len(edited) != 1 || edited[0].toml == nil || l.index(edited[0]) >= 0 {
		return l
	}
	// Codex reads this file only with another $CODEX_HOME.
	return readSources(listSources(dirs, func(name string) string {
		if name == "CODEX_HOME" {
			return filepath.Dir(edited[0].Path)
		}
		return getenv(name)
	}), edited, getenv)
}

func readSources(sources []source, edited []*File, getenv func(string) string) (l Layers) {
	for _, s := range sources {
		if path, err := filepath.Abs(s.path); err == nil && s.path != inlineSource { // a variable may have a relative path
			s.path = path
		}
		f := layerFile{source: s, target: followLinks(s.path)}
		if slices.ContainsFunc(l.files, func(known layerFile) bool { return known.target == f.target }) {
			continue
		}
		var err error
		switch i := slices.IndexFunc(edited, func(e *File) bool { return followLinks(e.Path) == f.target }); {
		case i >= 0:
			f.file, f.isEdited = edited[i], true
		case s.path == inlineSource:
			f.file, err = Parse(s.path, []byte(getenv(s.path[1:])))
		case isMissing(s.path):
			continue
		default:
			f.file, err = ReadFound(s.path)
		}
		if !errors.Is(err, ErrNoServers) {
			l.files = append(l.files, f)
		}
	}
	return l
}

func (l Layers) index(f *File) int {
	target := followLinks(f.Path)
	return slices.IndexFunc(l.files, func(known layerFile) bool { return known.target == target })
}

// areMerged reports whether a client merges the entries of the files at two indexes.
func (l Layers) areMerged(i, j int) bool {
	return i >= 0 && i != j && l.files[i].dialect != Common && l.files[i].isLoadedWith(l.files[j].source)
}

// Of returns the entries that a client may merge with e.
func (l Layers) Of(e *Entry) (layers []Layer) {
	own := l.index(e.file)
	for i, f := range l.files {
		if f.file == nil || !l.areMerged(own, i) {
			continue
		}
		for _, other := range f.file.Entries {
			if other.Name == e.Name && other.Dialect == e.Dialect {
				layers = append(layers, Layer{other, f.path, i > own, f.isEdited})
			}
		}
	}
	return layers
}

// ListUnreadable returns the paths of the files that a client may merge with f, and that cannot be read.
func (l Layers) ListUnreadable(f *File) (paths []string) {
	own := l.index(f)
	for i, other := range l.files {
		if other.file == nil && l.areMerged(own, i) {
			paths = append(paths, other.path)
		}
	}
	return paths
}

// ListUnedited returns the other files that a client may load in the directory or below it.
func (l Layers) ListUnedited(dir string) (files []*File) {
	dir = followLinks(dir)
	for _, f := range l.files {
		if f.file != nil && !f.isEdited && areNested(f.dir, dir) {
			files = append(files, f.file)
		}
	}
	return files
}
