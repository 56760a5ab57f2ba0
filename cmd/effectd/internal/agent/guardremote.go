package agent

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
)

// guardRemoteFlags describe a remote server.
type guardRemoteFlags struct {
	URL           string   `placeholder:"URL" help:"Guard the remote server at this URL, over streamable HTTP."`
	URLEnv        string   `name:"url-env" placeholder:"VARIABLE" help:"Like --url, but read the URL from an environment variable."`
	Header        []string `sep:"none" placeholder:"'NAME: VALUE'" help:"Send this header. Other users can see command lines, so pass a secret with --header-env."`
	HeaderEnv     []string `sep:"none" placeholder:"NAME=VARIABLE" help:"Send this header, with the value of an environment variable."`
	BearerEnv     string   `placeholder:"VARIABLE" help:"Send the value of this environment variable as a bearer token."`
	OAuthClientID string   `name:"oauth-client-id" placeholder:"ID" help:"Sign in as this registered client, with its secret, if any, in $$EFFECTD_OAUTH_CLIENT_SECRET."`
	OAuthPort     uint16   `name:"oauth-port" placeholder:"PORT" help:"Sign in with the redirect URL http://localhost:PORT/callback."`
	OAuthScope    []string `name:"oauth-scope" placeholder:"SCOPE" help:"Request these scopes, instead of those that the server asks for."`
	UndoAs        string   `hidden:"" help:"The original form of an entry, for --undo."`
}

func (c *GuardCmd) relayRemote(e *cli.Env) error {
	o, err := c.readRemoteOptions(e)
	if err != nil {
		return err
	}
	dir, err := e.StateDir(c.Data)
	if err != nil {
		return err
	}
	server, err := remote.New(withSignIn(e, o, dir))
	if err != nil {
		return clierr.Usage(err.Error(), guardHelp)
	}
	return c.relay(e, server, server.Origin())
}

// readRemoteOptions quotes no flag's value in an error, because a misplaced secret could be in any.
func (c *GuardCmd) readRemoteOptions(e *cli.Env) (remote.Options, error) {
	const setVariable = `set the variable in the "env" of the server's entry`
	o := remote.Options{Name: c.Name, URL: cmp.Or(c.URL, e.Getenv(c.URLEnv)), Header: http.Header{},
		Client: remote.Client{ID: c.OAuthClientID, Port: int(c.OAuthPort), Scopes: c.OAuthScope}}
	if c.URL != "" && c.URLEnv != "" {
		return o, clierr.Usage("--url and --url-env cannot be used together", guardHelp)
	}
	if o.URL == "" {
		return o, clierr.Usage("the variable that --url-env names is not set", setVariable)
	}
	for _, header := range c.Header {
		name, value, ok := strings.Cut(header, ":")
		if !ok {
			return o, clierr.Usage("--header must have the form 'NAME: VALUE'", guardHelp)
		}
		o.Header.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	if c.BearerEnv != "" {
		token := strings.TrimSpace(e.Getenv(c.BearerEnv))
		if token == "" {
			return o, clierr.Usage("the variable that --bearer-env names is not set", `set it for the client, and in Codex, list it in the entry's "env_vars"`)
		}
		o.Header.Set("Authorization", "Bearer "+token)
	}
	for _, header := range c.HeaderEnv {
		name, variable, ok := strings.Cut(header, "=")
		if !ok || strings.ContainsAny(name, ": ") {
			return o, clierr.Usage("--header-env must have the form NAME=VARIABLE", guardHelp)
		}
		// An entry may have an optional key, as in "${KEY:-}".
		if e.Getenv(variable) == "" {
			e.Note("warning: the variable for the header %s is empty; %s", name, setVariable)
		}
		o.Header.Add(name, strings.TrimSpace(e.Getenv(variable)))
	}
	return o, nil
}

// withSignIn adds what an OAuth sign-in needs from this process.
func withSignIn(e *cli.Env, o remote.Options, dir string) remote.Options {
	o.Data = dir
	if o.Client.ID != "" {
		o.Client.Secret = cmp.Or(o.Client.Secret, e.Getenv("EFFECTD_OAUTH_CLIENT_SECRET"))
	}
	o.ShowSignIn = func(link string) {
		_, _ = fmt.Fprintf(e.Err, "To let effectd guard use %s, sign in within 5 minutes:\n  %s\n", cli.Sanitize(o.Name), cli.Sanitize(link))
		go workstation.Env(e.Getenv).BrowserFor(dir).Open(link)
	}
	return o
}
