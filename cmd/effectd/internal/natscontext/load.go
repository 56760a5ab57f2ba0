package natscontext

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
)

// An Environment is the part of a process's state that a context depends on.
type Environment interface {
	Getenv(name string) string
	// ResolvePath makes a relative path relative to the working directory.
	ResolvePath(name string) string
}

// ignoredSettings affect neither the connection nor any request that effectd makes.
var ignoredSettings = []string{"name", "description", "color_scheme", "jetstream_event_prefix"}

const (
	listContexts = "list the contexts with nats context ls; to print the commands that add those of a ledger's users, " +
		"run: effectd user list --nats-contexts"
	useKeyFile = "use a context that has only a URL, files for the key and for TLS, an inbox prefix and a JetStream domain; " +
		"to print the commands that add such contexts, run: effectd user list --nats-contexts"
)

// Load reads a context. It refuses one with a setting that effectd would not honor. Its errors
// contain no secret of the context.
func Load(env Environment, name string) (Context, error) {
	if name == "" || strings.Contains(name, "..") || strings.ContainsAny(name, `/\`) {
		return Context{}, clierr.Usage(fmt.Sprintf("%q is not the name of a NATS context", name), listContexts)
	}
	file := findFile(env, name)
	if file == "" {
		return Context{}, clierr.Usage("cannot find the NATS contexts, because there is no home directory", "set XDG_CONFIG_HOME")
	}
	text, err := home.ReadText(file)
	if errors.Is(err, os.ErrNotExist) {
		return Context{}, clierr.Usage(fmt.Sprintf("no NATS context %s in %s", name, filepath.Dir(file)), listContexts)
	}
	if err != nil {
		return Context{}, fmt.Errorf("read the NATS context %s: %w", name, err)
	}
	c, err := parse(text)
	if err == nil {
		err = c.resolveFiles(env)
	}
	if err != nil {
		return Context{}, clierr.Usage(fmt.Sprintf("cannot use the NATS context in %s: %v", file, err), useKeyFile)
	}
	c.Name = name
	return c, nil
}

func findFile(env Environment, name string) string {
	file := filepath.Join("nats", "context", name+".json")
	if dir := env.Getenv("XDG_CONFIG_HOME"); dir != "" {
		return env.ResolvePath(filepath.Join(dir, file))
	}
	return findInHome(env, filepath.Join(".config", file))
}

// findInHome returns the path of a file in the home directory, or "" if there is no such directory.
// The `nats` tool takes that from the user database, so $HOME counts only if the file is not there.
func findInHome(env Environment, file string) (path string) {
	if u, err := user.Current(); err == nil && u.HomeDir != "" {
		path = filepath.Join(u.HomeDir, file)
	}
	if dir := env.Getenv("HOME"); dir != "" && !exists(path) {
		return filepath.Join(dir, file)
	}
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func parse(text []byte) (c Context, err error) {
	var settings map[string]any
	if json.Unmarshal(text, &settings) != nil || settings == nil { // the parser's error could quote a secret
		return c, errors.New("it is not a valid JSON object")
	}
	supported := c.files()
	supported["url"], supported["inbox_prefix"], supported["jetstream_domain"] = &c.URL, &c.InboxPrefix, &c.Domain
	var unsupported []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		value, isText := settings[name].(string)
		switch field := supported[name]; {
		case isUnset(settings[name]) || slices.Contains(ignoredSettings, name):
		case field == nil:
			unsupported = append(unsupported, fmt.Sprintf("%q", name))
		case !isText:
			return c, fmt.Errorf("%q must be a string", name)
		default:
			*field = value
		}
	}
	if len(unsupported) > 0 {
		return c, fmt.Errorf("effectd does not support %s", strings.Join(unsupported, ", "))
	}
	if strings.Contains(c.URL, "@") {
		return c, errors.New(`effectd does not support a password or a token in "url"`)
	}
	c.URL = cmp.Or(c.URL, nats.DefaultURL)
	return c, c.Validate()
}

func isUnset(value any) bool {
	list, isList := value.([]any)
	return value == nil || value == "" || value == false || isList && len(list) == 0
}

// keyPattern matches a seed, or the start of a PEM block or of a credentials file.
var keyPattern = regexp.MustCompile(`S[A-Z2-7]{57}|-----BEGIN`)

// resolveFiles expands the paths as the `nats` tool does, and checks that the files exist.
func (c *Context) resolveFiles(env Environment) error {
	files := c.files()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if *files[name] == "" {
			continue
		}
		path := os.Expand(strings.TrimPrefix(*files[name], "file://"), env.Getenv)
		if ref, err := url.Parse(path); err == nil && ref.Scheme != "" {
			return fmt.Errorf("%q is a reference of the kind %s:, but must be the path of a file", name, ref.Scheme)
		}
		if keyPattern.MatchString(path) {
			return fmt.Errorf("%q is a key or a certificate, but must be the path of a file", name)
		}
		if rest, isInHome := strings.CutPrefix(path, "~/"); isInHome {
			path = cmp.Or(findInHome(env, rest), path)
		}
		path, err := filepath.Abs(env.ResolvePath(path))
		if err == nil {
			_, err = os.Stat(path)
		}
		if err != nil {
			return fmt.Errorf("%q: %w", name, err)
		}
		*files[name] = path
	}
	return nil
}
