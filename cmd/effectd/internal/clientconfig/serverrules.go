package clientconfig

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A serverRule is an element of Claude Code's list of allowed or denied servers. It has one member.
type serverRule struct {
	Name    string   `json:"serverName"`
	Command []string `json:"serverCommand"` // the whole command line
	URL     string   `json:"serverUrl"`     // "*" matches any text

	path string // of the settings file
}

var claudeManagedSettings = []string{"/etc/claude-code/managed-settings.json", "/Library/Application Support/ClaudeCode/managed-settings.json"}

// CheckServerRules returns an error if Claude Code's rules deny the server by its command line or URL, which
// effectd would hide, or may block the command line that replaces it. That is nil if it is not known yet.
func (e *Entry) CheckServerRules(replacement []string, getenv func(string) string) error {
	if !isClaudeServerFile(e.file.Path) {
		return nil
	}
	x, d := e.newExpander(getenv), e.Draft()
	command, url := d.Command(), d.Scalar("url")
	matchesOriginal := func(r serverRule) bool { return r.matches(command, url, x) }
	matchesReplacement := func(r serverRule) bool { return r.matches(replacement, "", x) }
	var allowed []serverRule // the client merges the lists of all files
	for _, path := range append(e.listSettingsFiles(x.workspace, getenv), claudeManagedSettings...) {
		settings, _ := readClientSettings(path) // the client cannot apply such a file either
		switch {
		case slices.ContainsFunc(settings.Denied, matchesOriginal):
			return fmt.Errorf("it is disabled by \"deniedMcpServers\" in %s", path)
		case slices.ContainsFunc(settings.Denied, matchesReplacement):
			return fmt.Errorf("its guard would be disabled by \"deniedMcpServers\" in %s", path)
		case isClaudeServerFile(path): // it is not a settings file, so it cannot allow a server
			continue
		case settings.IsOnlyAllowlist && slices.Contains(claudeManagedSettings, path):
			allowed = nil
		}
		for _, r := range settings.Allowed {
			r.path = path
			allowed = append(allowed, r)
		}
	}
	if slices.ContainsFunc(allowed, matchesReplacement) {
		return nil
	}
	for _, r := range allowed {
		selectsURL := r.URL != "" && url != ""
		if selectsURL || len(r.Command) > 0 {
			return fmt.Errorf("\"allowedMcpServers\" in %s selects servers by command line or URL, which effectd replaces; "+
				"allow them by \"serverName\" alone%s", r.path, suggestRule(replacement))
		}
	}
	return nil
}

func isClaudeServerFile(path string) bool {
	return filepath.Base(path) == ".mcp.json" || filepath.Base(path) == ".claude.json"
}

// suggestRule omits the server's own arguments, which can contain secrets.
func suggestRule(command []string) string {
	if command == nil {
		return ""
	}
	var quoted []string
	for _, word := range command {
		quoted = append(quoted, strconv.Quote(word))
		if word == "--" {
			quoted = append(quoted, "followed by the server's command and each of its arguments")
			break
		}
	}
	return `, or add a "serverCommand" with exactly these words: ` + strings.Join(quoted, ", ")
}

func (r serverRule) matches(command []string, url string, x *expander) bool {
	if len(r.Command) > 0 {
		return slices.EqualFunc(r.Command, command, func(a, b string) bool { return x.expand(a) == x.expand(b) })
	}
	if r.URL == "" || url == "" {
		return false
	}
	pattern := strings.ReplaceAll(regexp.QuoteMeta(x.expand(r.URL)), `\*`, ".*")
	if strings.Count(r.URL, "/") == 2 { // it has no path
		pattern += "([/?].*)?"
	}
	isMatch, _ := regexp.MatchString("(?i)^"+pattern+"$", x.expand(url)) // the pattern is valid
	return isMatch
}
