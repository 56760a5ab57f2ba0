package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A lastRelease is the file .ci/last-release, with the changelog that must explain its breaks.
type lastRelease struct {
	commit string
	// names and commands are the accepted breaks. A test of package e2e checks the commands against
	// the parser.
	names, commands []string
	upgradeSteps    string // of the changelog's newest section
}

func readLastRelease(root string) (last lastRelease, err error) {
	text, err := os.ReadFile(filepath.Join(root, ".ci/last-release"))
	if err != nil {
		return last, err
	}
	for line := range strings.Lines(string(text)) {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
		case "", "#":
		case "commit":
			last.commit = value
		case "name":
			last.names = append(last.names, value)
		case "command":
			last.commands = append(last.commands, value)
		default:
			return last, fmt.Errorf(".ci/last-release: the line %q does not begin with commit, name or command", line)
		}
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	_, newest, _ := strings.Cut(string(changelog), "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ")
	_, steps, _ := strings.Cut(newest, "\n### Upgrade steps\n")
	steps, _, _ = strings.Cut(steps, "\n### ")
	last.upgradeSteps = strings.Join(strings.Fields(steps), " ")
	return last, err
}

// judge compares the accepted breaks with the actual ones, which map a name to its change.
func (last lastRelease) judge(breaks map[string]string) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(breaks)) {
		if !slices.Contains(last.names, name) {
			problems = append(problems, fmt.Sprintf("%s is promised: %s", name, breaks[name]))
		}
	}
	for _, name := range last.names {
		if breaks[name] == "" {
			problems = append(problems, fmt.Sprintf("%s breaks no promise; remove it from .ci/last-release", name))
		}
	}
	for _, accepted := range slices.Concat(last.names, last.commands) {
		if !regexp.MustCompile("`(effectd )?" + regexp.QuoteMeta(accepted) + `\b`).MatchString(last.upgradeSteps) {
			problems = append(problems, fmt.Sprintf("%s is an accepted break, but no upgrade step in CHANGELOG.md names it in backquotes", accepted))
		}
	}
	return problems
}
