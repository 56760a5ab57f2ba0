package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const codexProjectFile = ".codex/config.toml"

var projectFiles = []string{".mcp.json", codexProjectFile, ".gemini/settings.json", "opencode.json", "opencode.jsonc",
	".opencode/opencode.json", ".opencode/opencode.jsonc", ".cursor/mcp.json", ".vscode/mcp.json"}

// Find returns the paths of the user's files, and of those of the project that contains the absolute
// directory. It returns a file once, even if symbolic links give it several names.
func Find(dir string, getenv func(string) string) (found []string) {
	paths := listUserFiles(getenv)
	for _, dir := range listProjectDirs(dir, getenv("HOME")) {
		for _, name := range projectFiles {
			paths = append(paths, filepath.Join(dir, name))
		}
		paths = append(paths, listCodexRoles(filepath.Join(dir, codexProjectFile))...)
	}
	seen := map[string]bool{}
	for _, path := range paths {
		if isMissing(path) {
			continue
		}
		if target := followLinks(path); !seen[target] {
			seen[target], found = true, append(found, path)
		}
	}
	return found
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// ReadFound is like [Read] for a path from [Find]. It refuses a named pipe, which may never have a writer.
func ReadFound(path string) (*File, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == os.ModeNamedPipe {
		return nil, fmt.Errorf("%s is a named pipe, not a regular file", path)
	}
	return Read(path)
}

func followLinks(path string) string {
	target, _ := filepath.EvalSymlinks(path) // reading the file reports the error
	return cmp.Or(target, path)
}

// listProjectDirs returns dir and, inside a Git repository, its parents up to the repository's root.
func listProjectDirs(dir, home string) (dirs []string) {
	root := cmp.Or(findRepositoryRoot(dir, home), dir)
	for ; dir != root; dir = filepath.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return append(dirs, root)
}

// findRepositoryRoot returns the root of the Git repository around dir, or "". The home directory is none.
func findRepositoryRoot(dir, home string) string {
	for at := dir; at != filepath.Dir(at) && !isSameFile(at, home); at = filepath.Dir(at) {
		if _, err := os.Lstat(filepath.Join(at, ".git")); err == nil {
			return at
		}
	}
	return ""
}

// listUserFiles returns the paths at which the clients look for the user's own servers.
func listUserFiles(getenv func(string) string) (paths []string) {
	add := func(dir string, names ...string) {
		for _, name := range names {
			if path, err := filepath.Abs(filepath.Join(dir, name)); err == nil && dir != "" {
				paths = append(paths, path)
			}
		}
	}
	home := getenv("HOME")
	config := cmp.Or(getenv("XDG_CONFIG_HOME"), below(home, ".config"))
	add(cmp.Or(getenv("CLAUDE_CONFIG_DIR"), home), ".claude.json")
	codex := findCodexFile(getenv)
	for _, path := range slices.Concat([]string{codex}, listCodexProfiles(codex), listCodexRoles(codex)) {
		add(path, "")
	}
	add(cmp.Or(getenv("GEMINI_CLI_HOME"), home), ".gemini/settings.json")
	add(config, "opencode/config.json")
	for _, dir := range []string{below(config, "opencode"), below(home, ".opencode"), getenv("OPENCODE_CONFIG_DIR")} {
		add(dir, "opencode.json", "opencode.jsonc")
	}
	add(getenv("OPENCODE_CONFIG"), "")
	add(home, ".cursor/mcp.json", ".vscode-server/data/User/mcp.json")
	for _, dir := range []string{config, below(home, "Library/Application Support")} {
		add(dir, "Claude/claude_desktop_config.json")
		for _, user := range []string{below(dir, "Code/User"), below(dir, "Code - Insiders/User")} {
			add(user, "mcp.json", "settings.json")
			profiles, _ := os.ReadDir(below(user, "profiles")) // most users have none
			for _, profile := range profiles {
				if !profile.Type().IsRegular() {
					add(user, filepath.Join("profiles", profile.Name(), "mcp.json"))
				}
			}
		}
	}
	return paths
}

// below is like [filepath.Join], but returns "" if the directory is not known.
func below(dir, name string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, name)
}

// IsShared reports whether the file belongs to a project, which other users may check out.
func (f *File) IsShared(getenv func(string) string) bool {
	first := f.Entries[0]
	isUsers := first.Project != "" || filepath.Dir(f.Path) == filepath.Join(getenv("HOME"), ".gemini") || slices.Contains(listUserFiles(getenv), f.Path)
	return !isUsers && first.newExpander(getenv).workspace != ""
}

// CheckLoaded returns an error for an entry that is in a file of opencode, but has another client's form.
func (e *Entry) CheckLoaded(getenv func(string) string) error {
	path := e.file.Path
	hasName := slices.Contains([]string{"opencode.json", "opencode.jsonc"}, filepath.Base(path)) || strings.HasSuffix(path, "/opencode/config.json")
	isOpencodes := hasName || isSameFile(path, getenv("OPENCODE_CONFIG"))
	if isOpencodes && e.Dialect != Opencode {
		return errors.New(`opencode does not load it, because it is not a "local" entry with a list as its "command", or a "remote" one, under "mcp"`)
	}
	return nil
}

func (f *File) isGemini() bool { return filepath.Base(filepath.Dir(f.Path)) == ".gemini" }
