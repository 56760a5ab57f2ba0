package clientconfig

import (
	"cmp"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

const (
	// inlineSource stands for the path of the configuration that opencode takes from that variable.
	inlineSource = "$OPENCODE_CONFIG_CONTENT"
	// maxSearchedDirs bounds the search for configuration in a repository's subdirectories.
	maxSearchedDirs = 10_000
)

// A source is a place from which a client reads servers.
type source struct {
	path    string
	dialect Dialect
	dir     string // it applies only in this directory and below, unless this is empty
	kind    string // a session uses at most one source of a kind, unless this is empty
}

func (s source) isLoadedWith(other source) bool {
	isAlternative := s.kind != "" && s.kind == other.kind
	return s.dialect == other.dialect && !isAlternative && areNested(s.dir, other.dir)
}

// areNested reports whether one directory contains the other. The empty string contains every directory.
func areNested(a, b string) bool {
	a, b = strings.TrimSuffix(a, "/")+"/", strings.TrimSuffix(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// listSources returns the sources of sessions in the given directories and in the projects that Codex
// trusts, and in their repositories. A client's later source overrides its earlier ones.
//
// The trust of a directory that it finds is ignored, because that can change later.
func listSources(starts []string, getenv func(string) string) []source {
	var dirs []string
	for _, start := range append(starts, readCodexSettings(findCodexFile(getenv)).listTrusted()...) {
		dirs = append(dirs, listAncestors(followLinks(start))...)
		dirs = append(dirs, searchRepository(followLinks(start), getenv("HOME"))...)
	}
	slices.Sort(dirs) // a parent comes before its children
	dirs = slices.Compact(dirs)
	sources := append(listCodexSources(dirs, getenv), listOpencodeSources(dirs, getenv)...)
	for _, dir := range dirs { // Claude Code also looks above a repository's root
		sources = append(sources, source{path: filepath.Join(dir, ".mcp.json"), dir: dir})
	}
	return slices.DeleteFunc(sources, func(s source) bool { return s.path == "" })
}

func listAncestors(dir string) []string {
	if parent := filepath.Dir(dir); parent != dir {
		return append(listAncestors(parent), dir)
	}
	return []string{dir}
}

// searchRepository returns the directories that have configuration in the Git repository around dir.
func searchRepository(dir, home string) (found []string) {
	root := findRepositoryRoot(dir, home)
	if root == "" {
		return nil
	}
	queue := []string{root}
	for i := 0; i < len(queue) && i < maxSearchedDirs; i++ {
		children, _ := os.ReadDir(queue[i]) // no session starts in an unreadable directory
		for _, child := range children {
			switch name := child.Name(); {
			case slices.Contains([]string{".codex", ".mcp.json", ".opencode", "opencode.json", "opencode.jsonc"}, name):
				found = append(found, queue[i])
			case child.IsDir() && name[0] != '.' && name != "node_modules":
				queue = append(queue, filepath.Join(queue[i], name))
			}
		}
	}
	return found
}

// listCodexSources returns Codex's layers in order: the administrator's defaults, the user's file,
// the profiles, each directory's file from the outermost, the subagents' files, and the managed
// files. A session loads only one profile and one subagent's file.
func listCodexSources(dirs []string, getenv func(string) string) (sources []source) {
	add := func(dir, kind string, paths ...string) {
		for _, path := range paths {
			sources = append(sources, source{path, Codex, dir, kind})
		}
	}
	// The .codex in a home directory belongs to the user, even while $CODEX_HOME selects another.
	dirs = slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return isSameFile(dir, getenv("HOME")) })
	own := findCodexFile(getenv)
	add("", "", "/etc/codex/config.toml", own)
	add("", "profile", listCodexProfiles(own)...)
	for _, dir := range dirs {
		add(dir, "", filepath.Join(dir, codexProjectFile))
	}
	add("", "role", listCodexRoles(own)...)
	for _, dir := range dirs {
		add(dir, "role", listCodexRoles(filepath.Join(dir, codexProjectFile))...)
	}
	add("", "", "/etc/codex/managed_config.toml", "/etc/codex/requirements.toml")
	return sources
}

// listOpencodeSources returns opencode's layers in order: the user's files, $OPENCODE_CONFIG, each
// directory's files from the outermost, each .opencode from the innermost, ~/.opencode,
// $OPENCODE_CONFIG_DIR, $OPENCODE_CONFIG_CONTENT, and the administrator's files.
func listOpencodeSources(dirs []string, getenv func(string) string) (sources []source) {
	addFile := func(path string) { sources = append(sources, source{path: path, dialect: Opencode}) }
	addFolder := func(folder, dir string) {
		for _, name := range []string{"opencode.json", "opencode.jsonc"} {
			sources = append(sources, source{path: below(folder, name), dialect: Opencode, dir: dir})
		}
	}
	home := getenv("HOME")
	own := below(cmp.Or(getenv("XDG_CONFIG_HOME"), below(home, ".config")), "opencode")
	addFile(below(own, "config.json"))
	addFolder(own, "")
	addFile(getenv("OPENCODE_CONFIG"))
	for _, dir := range dirs {
		addFolder(dir, dir)
	}
	for _, dir := range slices.Backward(dirs) { // here, a parent overrides its children
		if !isSameFile(dir, home) {
			addFolder(filepath.Join(dir, ".opencode"), dir)
		}
	}
	addFolder(below(home, ".opencode"), "")
	addFolder(getenv("OPENCODE_CONFIG_DIR"), "")
	addFile(inlineSource)
	addFolder("/etc/opencode", "")
	addFolder("/Library/Application Support/opencode", "")
	return sources
}

// findCodexFile returns the path of the user's config.toml, or "" if there is no home directory.
func findCodexFile(getenv func(string) string) string {
	return below(cmp.Or(getenv("CODEX_HOME"), below(getenv("HOME"), ".codex")), "config.toml")
}

// listCodexProfiles returns the files beside the user's config.toml that `codex --profile` selects.
func listCodexProfiles(config string) (paths []string) {
	if config == "" {
		return nil
	}
	files, _ := os.ReadDir(filepath.Dir(config)) // most users have none
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".config.toml") {
			paths = append(paths, filepath.Join(filepath.Dir(config), file.Name()))
		}
	}
	return paths
}

// listCodexRoles returns the files of the subagents that are beside a config.toml, or named in it.
func listCodexRoles(config string) (paths []string) {
	if config == "" {
		return nil
	}
	dir := filepath.Dir(config)
	// The final slash follows a symbolic link.
	_ = filepath.WalkDir(dir+"/agents/", func(path string, _ fs.DirEntry, _ error) error { // most users have none
		if filepath.Ext(path) == ".toml" {
			paths = append(paths, path)
		}
		return nil
	})
	roles := readCodexSettings(config).Agents
	for _, name := range slices.Sorted(maps.Keys(roles)) {
		role, _ := roles[name].(map[string]any) // the table also has plain settings
		if path, ok := role["config_file"].(string); ok {
			paths = append(paths, resolve(dir, path))
		}
	}
	return paths
}

// codexSettings holds the parts of a config.toml that refer to other files.
type codexSettings struct {
	Projects map[string]struct {
		Trust string `toml:"trust_level"`
	} `toml:"projects"`
	Agents map[string]any `toml:"agents"`
}

// readCodexSettings returns no settings for a file that cannot be read, which [Layers] reports.
func readCodexSettings(path string) (s codexSettings) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		text, _ := os.ReadFile(path)
		_ = toml.Unmarshal(blankByteOrderMark(text), &s)
	}
	return s
}

func (s codexSettings) listTrusted() (dirs []string) {
	for dir, project := range s.Projects {
		if project.Trust == "trusted" && filepath.IsAbs(dir) {
			dirs = append(dirs, filepath.Clean(dir))
		}
	}
	return dirs
}

// distrusts reports whether the nearest project around the path is marked as untrusted.
func (s codexSettings) distrusts(path string) bool {
	for _, dir := range slices.Backward(listAncestors(path)) {
		for named, project := range s.Projects {
			if isSameFile(named, dir) {
				return project.Trust == "untrusted"
			}
		}
	}
	return false
}
