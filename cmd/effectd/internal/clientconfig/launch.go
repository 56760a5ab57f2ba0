package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/events"
)

// A Launch describes how a client reaches a server, with all variables replaced. It has either a
// Command or a URL.
type Launch struct {
	Command []string // Command[0] is an absolute path
	Dir     string
	Env     map[string]string // the variables that the entry sets
	URL     string
	Headers map[string]string
	// Substituted holds the environment variables that were used in Command, Dir or URL.
	Substituted map[string]string
}

// Command returns the entry's command line as it is written, or nil if it has none.
func (e *Entry) Command() []string {
	var program string
	var args []string
	if e.decode("command", &program) != nil || program == "" || e.decode("args", &args) != nil {
		return nil
	}
	return append([]string{program}, args...)
}

// Address returns the entry's URL, working directory and command line, with their variables
// unreplaced. It does not depend on the file's layout or location.
func (e *Entry) Address() []string {
	var url, dir string
	_, _ = e.decode("url", &url), e.decode("cwd", &dir) // Launch reports the errors
	return append([]string{url, dir}, e.Command()...)
}

func (e *Entry) decode(name string, into any) error {
	if text := e.member(name); text != nil && json.Unmarshal(text, into, jsontext.AllowDuplicateNames(true)) != nil {
		return fmt.Errorf("its %q does not have the documented type", name)
	}
	return nil
}

// Launch returns what the client would start or connect to. An error gives the reason why effectd
// cannot take the client's place (invariant F2).
func (e *Entry) Launch(getenv func(string) string) (*Launch, error) {
	if err := cmp.Or(e.checkSupported(), e.CheckLoaded(getenv), e.CheckAccepted(getenv), e.CheckServerRules(nil, getenv)); err != nil {
		return nil, err
	}
	x := e.newExpander(getenv)
	if e.member("url") != nil {
		return e.launchRemote(x)
	}
	return e.launchLocal(x)
}

func (e *Entry) checkSupported() error {
	var kind string
	if err := e.decode("type", &kind); err != nil {
		return err
	}
	isRemote := e.member("url") != nil
	switch {
	case e.Dialect != Common:
		return errors.New("only effectd guard supports the files of Codex and opencode")
	case e.isDuplicate:
		return errors.New("the file has two servers of this name")
	case isRemote == (e.member("command") != nil):
		return errors.New(`it must have either a "command" or a "url"`)
	case string(e.member("disabled")) == "true" || string(e.member("enabled")) == "false":
		return errors.New("it is disabled")
	case string(e.member("sandboxEnabled")) == "true":
		return errors.New("the client runs it in a sandbox, which effectd would not do")
	case e.member("oauth") != nil || e.member("auth") != nil || e.member("headersHelper") != nil:
		return errors.New("the client obtains its credentials, and effectd can send only fixed headers")
	case kind == "sse" || kind == "ws":
		return fmt.Errorf("it uses the %s transport, and effectd supports only stdio and streamable HTTP", kind)
	case isRemote && !slices.Contains([]string{"", "http", "streamable-http", "streamableHttp"}, kind), !isRemote && kind != "" && kind != "stdio":
		return errors.New(`its "type" must be "stdio" for a command, or "http" for a URL`)
	}
	return nil
}

func (e *Entry) launchRemote(x *expander) (*Launch, error) {
	l := &Launch{}
	if err := cmp.Or(e.decode("url", &l.URL), e.decode("headers", &l.Headers)); err != nil {
		return nil, err
	}
	l.URL = x.expand(l.URL)
	l.Substituted = maps.Clone(x.used)
	for _, name := range slices.Sorted(maps.Keys(l.Headers)) {
		l.Headers[name] = x.expand(l.Headers[name])
	}
	if x.err == nil && l.URL == "" {
		return nil, errors.New(`its "url" is empty`)
	}
	return l, x.err
}

func (e *Entry) launchLocal(x *expander) (*Launch, error) {
	var program, dir, envFile string
	var args []string
	var env map[string]jsontext.Value
	err := cmp.Or(e.decode("command", &program), e.decode("args", &args), e.decode("cwd", &dir), e.decode("env", &env), e.decode("envFile", &envFile))
	if err != nil {
		return nil, err
	}
	base := cmp.Or(x.workspace, x.getenv("HOME"), "/")
	l := &Launch{Dir: resolve(base, x.expandPath(dir)), Command: []string{x.expandPath(program)}, Env: map[string]string{}}
	for _, arg := range args {
		if e.section == "servers" { // only VS Code expands "~" in arguments
			l.Command = append(l.Command, x.expandPath(arg))
		} else {
			l.Command = append(l.Command, x.expand(arg))
		}
	}
	l.Substituted = maps.Clone(x.used)
	envFile = x.expandPath(envFile)
	if envFile != "" && x.err == nil {
		if l.Env, err = readEnvFile(resolve(base, envFile)); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		var text string
		switch value := env[name]; {
		case value.Kind() == 'n':
			delete(l.Env, name)
		case value.Kind() == '0' || value.Kind() == 't' || value.Kind() == 'f':
			l.Env[name] = string(value)
		case json.Unmarshal(value, &text) == nil:
			l.Env[name] = x.expand(text)
		default:
			return nil, fmt.Errorf("the value of %s in its \"env\" is not a string", name)
		}
	}
	if x.err != nil {
		return nil, x.err
	}
	if info, err := os.Stat(l.Dir); err != nil || !info.IsDir() {
		return nil, errors.New("its working directory does not exist")
	}
	l.Command[0], err = findProgram(l.Command[0], l.Dir, cmp.Or(l.Env["PATH"], x.getenv("PATH")))
	return l, err
}

func resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// findProgram is like [exec.LookPath] for a process that has the given directory and PATH.
func findProgram(name, dir, searchPath string) (string, error) {
	places := filepath.SplitList(searchPath)
	if strings.Contains(name, "/") {
		places = []string{""}
	}
	for _, place := range places {
		if path, err := exec.LookPath(resolve(dir, filepath.Join(place, name))); err == nil {
			return path, nil
		}
	}
	if strings.ContainsAny(name, " \t") { // the rest may be a credential
		return "", errors.New(`its command was not found; if the command includes arguments, move them to "args"`)
	}
	return "", fmt.Errorf("its command %q was not found, or is not executable", name)
}

var envLinePattern = regexp.MustCompile(`^(?:export\s+)?([A-Za-z_]\w*)\s*=\s*(?:"([^"\\]*)"|'([^']*)'|((?:[^"'\x60#\s][^#]*?)?))(?:\s+#.*)?$`)

// readEnvFile reads NAME=value lines. It rejects escapes, values of several lines and an unquoted
// "#" inside a value, because clients do not agree on them.
func readEnvFile(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err == nil {
		text, err = events.PlainText(text)
	}
	if err != nil {
		return nil, fmt.Errorf("its envFile cannot be read: %w", err)
	}
	env := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		m := envLinePattern.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("line %d of %s is not a simple NAME=value line", i+1, path)
		}
		env[m[1]] = m[2] + m[3] + m[4]
	}
	return env, nil
}
