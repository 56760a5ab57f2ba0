package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// An expander replaces the variables in one entry's strings, as the entry's client would.
type expander struct {
	getenv    func(string) string
	workspace string // empty if the entry applies to every project
	isLiteral bool   // Claude Desktop has no variables
	isVSCode  bool
	err       error // the first error
}

func (e *Entry) newExpander(getenv func(string) string) *expander {
	dir, name := filepath.Dir(e.file.Path), filepath.Base(e.file.Path)
	x := &expander{getenv: getenv, isLiteral: name == "claude_desktop_config.json", isVSCode: e.section == "servers"}
	switch folder := filepath.Base(dir); {
	case e.Project != "":
		x.workspace = e.Project
	case x.isLiteral, name == ".claude.json", dir == filepath.Join(getenv("HOME"), ".cursor"):
	case x.isVSCode && (folder == "User" || strings.HasSuffix(filepath.Dir(dir), "/User/profiles")):
	case folder == ".vscode" || folder == ".cursor":
		x.workspace = filepath.Dir(dir)
	default:
		x.workspace = dir
	}
	return x
}

func resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

var (
	variablePattern = regexp.MustCompile(`\$\{[^}]*\}`)
	// envPattern matches ${env:NAME} of VS Code and Cursor, and ${NAME} and ${NAME:-default} of
	// Claude Code.
	envPattern = regexp.MustCompile(`^(env:)?([A-Za-z_]\w*)(:-[^{]*)?$`)
)

func (x *expander) expand(text string) string {
	if x.isLiteral {
		return text
	}
	return variablePattern.ReplaceAllStringFunc(text, func(variable string) string {
		value, err := x.lookUp(variable[2 : len(variable)-1])
		x.err = cmp.Or(x.err, err)
		return value
	})
}

// expandPath is like expand, but also replaces a leading "~" with the home directory.
func (x *expander) expandPath(text string) string {
	if text == "~" || strings.HasPrefix(text, "~/") {
		return x.getenv("HOME") + x.expand(text[1:])
	}
	return x.expand(text)
}

func (x *expander) lookUp(name string) (string, error) {
	m := envPattern.FindStringSubmatch(name)
	switch {
	case name == "/" || name == "pathSeparator":
		return "/", nil
	case name == "userHome":
		return x.getenv("HOME"), nil
	case name == "workspaceFolder", name == "workspaceRoot", name == "workspaceFolderBasename", m != nil && m[2] == "CLAUDE_PROJECT_DIR":
		if x.workspace == "" {
			return "", errors.New("it refers to the project's folder, but this file applies to every project; move the server to a project's file")
		}
		if name == "workspaceFolderBasename" {
			return filepath.Base(x.workspace), nil
		}
		return x.workspace, nil
	case strings.HasPrefix(name, "input:"):
		return "", fmt.Errorf("only the client knows the value of ${%s}; use ${env:NAME} instead, and set that variable for this command", name)
	case m == nil || x.isVSCode && m[1] == "":
		kind, _, hasRest := strings.Cut(name, ":") // the rest may be a credential
		if hasRest {
			kind += ":…"
		}
		return "", fmt.Errorf("effectd cannot resolve the variable ${%s}", kind)
	}
	value := x.getenv(m[2])
	if value == "" && m[3] == "" {
		return "", fmt.Errorf("it uses the environment variable %s, which is not set for this command", m[2])
	}
	return cmp.Or(value, strings.TrimPrefix(m[3], ":-")), nil
}

var (
	bareVariablePattern     = regexp.MustCompile(`\$([A-Za-z_]\w*)`)
	opencodeVariablePattern = regexp.MustCompile(`\{(env|file):[^}]+\}`)
)

// Expand replaces the variables in one of the entry's strings, as the entry's client would.
func (e *Entry) Expand(text string, getenv func(string) string) (string, error) {
	x := e.newExpander(getenv)
	switch {
	case e.Dialect == Codex:
	case e.Dialect == Opencode:
		text = opencodeVariablePattern.ReplaceAllStringFunc(text, func(variable string) string {
			if path, ok := strings.CutPrefix(variable[:len(variable)-1], "{file:"); ok {
				content, err := os.ReadFile(resolve(filepath.Dir(e.file.Path), x.expandPath(path)))
				x.err = cmp.Or(x.err, err)
				return strings.TrimSpace(string(content))
			}
			return x.expand("$" + variable)
		})
	case e.file.isGemini():
		text = x.expand(bareVariablePattern.ReplaceAllString(text, "$${$1}"))
	default:
		text = x.expand(text)
	}
	return text, x.err
}
