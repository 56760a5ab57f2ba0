package clientconfig

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tailscale/hujson"
)

// clientSettings holds the lists with which Claude Code and Gemini CLI turn servers off.
type clientSettings struct {
	Rejected []string                  `json:"disabledMcpjsonServers"` // applies only to the servers of .mcp.json
	Disabled []string                  `json:"disabledMcpServers"`
	Allowed  []serverRule              `json:"allowedMcpServers"`
	Denied   []serverRule              `json:"deniedMcpServers"`
	Projects map[string]clientSettings `json:"projects"`
	Gemini   struct {
		Allowed  []string `json:"allowed"`
		Excluded []string `json:"excluded"`
	} `json:"mcp"`
	IsOnlyAllowlist bool `json:"allowManagedMcpServersOnly"` // applies only in managed settings
}

// CheckAccepted returns an error if the client's settings turn the server off by name, or cannot
// be read. Such a server must not be started: its entry may come from an untrusted repository.
// Cursor and VS Code keep this choice in a private database, which is not read.
func (e *Entry) CheckAccepted(getenv func(string) string) error {
	own := findCodexFile(getenv)
	if e.Dialect == Codex && e.file.IsShared(getenv) && readCodexSettings(own).distrusts(e.file.Path) {
		return fmt.Errorf("its project is untrusted in %s", own)
	}
	if e.Dialect != Common { // the entry itself has "enabled"
		return nil
	}
	project := e.newExpander(getenv).workspace
	for _, path := range e.listSettingsFiles(project, getenv) {
		settings, err := readClientSettings(path)
		if err != nil {
			return fmt.Errorf("cannot tell whether you have rejected it: %w", err)
		}
		if list := settings.findRejection(e, project); list != "" {
			return fmt.Errorf("it is disabled by %q in %s", list, path)
		}
	}
	return nil
}

func (e *Entry) listSettingsFiles(project string, getenv func(string) string) []string {
	home, name := getenv("HOME"), filepath.Base(e.file.Path)
	paths := []string{e.file.Path}
	switch {
	case name == ".mcp.json", name == ".claude.json":
		custom := getenv("CLAUDE_CONFIG_DIR")
		paths = append(paths,
			filepath.Join(project, ".claude", "settings.local.json"),
			filepath.Join(project, ".claude", "settings.json"),
			filepath.Join(cmp.Or(custom, filepath.Join(home, ".claude")), "settings.json"),
			filepath.Join(cmp.Or(custom, home), ".claude.json"))
	case e.file.isGemini():
		paths = append(paths, filepath.Join(cmp.Or(getenv("GEMINI_CLI_HOME"), home), ".gemini", "settings.json"))
	}
	// A path is relative if there is no project or no home directory.
	return slices.DeleteFunc(paths, func(path string) bool { return !filepath.IsAbs(path) })
}

// readClientSettings returns no settings for a missing or empty file. An error quotes nothing from
// the file, which may contain credentials.
func readClientSettings(path string) (s clientSettings, err error) {
	text, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		return s, err
	}
	source := cmp.Or(strings.TrimSpace(strings.TrimPrefix(string(text), byteOrderMark)), "{}")
	text, err = hujson.Standardize([]byte(source + "\n"))
	if err != nil || json.Unmarshal(text, &s, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) != nil {
		return s, fmt.Errorf("%s is not a valid settings file", path)
	}
	return s, nil
}

// findRejection returns the name of the list that turns the server off, or "".
func (s clientSettings) findRejection(e *Entry, project string) string {
	switch {
	case slices.Contains(s.Rejected, e.Name) && filepath.Base(e.file.Path) != ".claude.json":
		return "disabledMcpjsonServers"
	case slices.Contains(s.Disabled, e.Name):
		return "disabledMcpServers"
	case slices.Contains(s.Gemini.Excluded, e.Name):
		return "mcp.excluded"
	case len(s.Gemini.Allowed) > 0 && !slices.Contains(s.Gemini.Allowed, e.Name):
		return "mcp.allowed"
	case slices.ContainsFunc(s.Denied, func(r serverRule) bool { return r.Name == e.Name }):
		return "deniedMcpServers"
	}
	for dir, own := range s.Projects {
		if list := own.findRejection(e, project); list != "" && isSameFile(dir, project) {
			return list
		}
	}
	return ""
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
