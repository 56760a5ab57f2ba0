package clientconfig

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A serverRule is an element of Claude Code's list of allowed or denied servers. It has one member.
type serverRule struct {
	Name    string   `json:"serverName"`
	Command []string `json:"serverCommand"` // the whole command line
	URL     string   `json:"serverUrl"`     // "*" matches any text
}

var claudeManagedSettings = []string{"/etc/claude-code/managed-settings.json", "/Library/Application Support/ClaudeCode/managed-settings.json"}

// CheckServerRules returns an error if Claude Code allows or denies the server by its command line or URL. Once
// effectd has replaced those, a denied server would run, and an allowed one would not.
func (e *Entry) CheckServerRules(getenv func(string) string) error {
	if name := filepath.Base(e.file.Path); name != ".mcp.json" && name != ".claude.json" {
		return nil
	}
	x, d := e.newExpander(getenv), e.Draft()
	command, url := d.Command(), d.Scalar("url")
	for _, path := range append(e.listSettingsFiles(x.workspace, getenv), claudeManagedSettings...) {
		settings, _ := readClientSettings(path) // the client cannot apply such a file either
		if slices.ContainsFunc(settings.Denied, func(r serverRule) bool { return r.matches(command, url, x) }) {
			return fmt.Errorf("it is disabled by \"deniedMcpServers\" in %s", path)
		}
		if excludesEffectd(settings.Allowed, url != "") {
			return fmt.Errorf("\"allowedMcpServers\" in %s selects servers by command line or URL, which effectd replaces; allow them by "+
				"\"serverName\" alone, or first add a \"serverCommand\" that runs effectd", path)
		}
	}
	return nil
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

// excludesEffectd reports whether an allowlist has rules for the server's command line or URL, but none for effectd.
func excludesEffectd(allowed []serverRule, isRemote bool) bool {
	hasRule := false
	for _, r := range allowed {
		switch {
		case len(r.Command) > 0 && filepath.Base(r.Command[0]) == "effectd":
			return false
		case len(r.Command) > 0, r.URL != "" && isRemote:
			hasRule = true
		}
	}
	return hasRule
}
