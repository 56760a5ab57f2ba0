package entries

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

const (
	urlVariable = "EFFECTD_GUARD_URL"
	// undoFlag records the name of the entry's URL member and the entry's type, as in "url:http".
	undoFlag = "--undo-as"
	// bearerMember names the variable with a token in Codex, which passes a variable on to a command
	// only if passedMember lists it.
	bearerMember = "bearer_token_env_var"
	passedMember = "env_vars"
)

var (
	urlMembers     = []string{"url", "httpUrl", "serverUrl"}
	nonWordPattern = regexp.MustCompile(`\W`)
)

// guardRemote turns a remote entry into a command. Its "headers" become its "env", in which every
// client expands variables, and which other users' processes cannot read (invariant E3).
func (o *Options) guardRemote(e *clientconfig.Entry, d clientconfig.Draft, words []string) error {
	member := urlMembers[slices.IndexFunc(urlMembers, d.Has)]
	if err := cmp.Or(e.CheckAccepted(o.Getenv), checkRemote(e.Dialect, d, member)); err != nil {
		return err
	}
	words = append(words, undoFlag, strings.TrimSuffix(member+":"+d.Scalar("type"), ":"))
	oauth := d.Child("oauth") // it stays, and clients ignore it beside a command
	words = slices.Concat(words, flagWords("--oauth-client-id", oauth.Scalar("clientId")),
		flagWords("--oauth-port", oauth.Scalar("callbackPort")), flagWords("--oauth-scope", strings.Join(scopesOf(d), ",")))
	if d.Has("type") {
		d.Set("type", clientconfig.Quote(e.Dialect.LocalType()))
	}
	if d.Has(bearerMember) {
		words = append(words, flagWords("--bearer-env", d.Scalar(bearerMember))...)
		d.Set(bearerMember, "["+d.Get(bearerMember)+"]")
		d.Rename(bearerMember, passedMember)
	}
	env := e.Dialect.EnvMember()
	if headers := d.Child(e.Dialect.HeadersMember()); len(headers.Names()) > 0 {
		for _, name := range headers.Names() {
			headers.Rename(name, variableFor(name))
			words = append(words, flagWords("--header-env", name+"="+variableFor(name))...)
		}
		d.Rename(e.Dialect.HeadersMember(), env)
	}
	urlFlag := "--url"
	if canHoldSecret(d.Scalar(member)) {
		urlFlag = "--url-env"
		if !d.Has(env) {
			d.Add(member, env, "{}")
		}
		d.Child(env).Add("", urlVariable, d.Get(member))
		d.Set(member, clientconfig.Quote(urlVariable))
	}
	if e.Dialect == clientconfig.Opencode {
		d.Set(member, "["+d.Get(member)+"]")
	}
	d.Rename(member, "command")
	d.Prepend(append(words, urlFlag))
	return nil
}

// secretPattern matches a query, a variable, and a long random-looking part of a path.
var secretPattern = regexp.MustCompile(`[?${]|[^/]/[\w=%-]{24}`)

func canHoldSecret(url string) bool { return secretPattern.MatchString(url) }

func variableFor(header string) string {
	return "EFFECTD_HEADER_" + strings.ToUpper(nonWordPattern.ReplaceAllString(header, "_"))
}

func scopesOf(d clientconfig.Draft) []string {
	oauth := d.Child("oauth")
	list, _ := oauth.Strings("scopes")
	ofCodex, _ := d.Strings("scopes")
	return slices.Concat(list, ofCodex, strings.Fields(oauth.Scalar("scopes")), strings.Fields(oauth.Scalar("scope")))
}

func checkRemote(dialect clientconfig.Dialect, d clientconfig.Draft, member string) error {
	var variables []string
	for _, name := range d.Child(dialect.HeadersMember()).Names() {
		variables = append(variables, variableFor(name))
	}
	needsEnv := len(variables) > 0 || canHoldSecret(d.Scalar(member))
	switch kind := d.Scalar("type"); {
	case d.Scalar("disabled") == "true", d.Scalar("enabled") == "false":
		return errors.New("it is disabled, so its connection was not tested")
	case !slices.Contains([]string{"", "http", "remote", "streamable-http", "streamableHttp"}, kind):
		return fmt.Errorf("it uses the %.20s transport, and guard supports only stdio and streamable HTTP", kind)
	case hasDuplicates(variables):
		return errors.New("two of its headers have nearly the same name")
	case needsEnv && d.Has(dialect.EnvMember()):
		return fmt.Errorf("guard needs its %q for its headers and URL; remove that member", dialect.EnvMember())
	case d.Has("http_headers") && len(variables) == 0:
		return errors.New(`its "http_headers" is empty, and cannot stay beside a command; remove that member`)
	}
	unsupported := []string{"args", "auth", "authProviderType", "headersHelper", passedMember}
	if dialect == clientconfig.Codex {
		unsupported = append(unsupported, "bearer_token", "env_http_headers", "http_headers_helper", "oauth", "oauth_resource")
	}
	for _, name := range append(unsupported, urlMembers...) {
		if name != member && d.Has(name) {
			return fmt.Errorf("guard cannot take over its %q; write an entry with effectd guard --url yourself", name)
		}
	}
	for _, name := range d.Child("oauth").Names() {
		if !slices.Contains([]string{"enabled", "clientId", "callbackPort", "scope", "scopes"}, name) {
			return fmt.Errorf("guard cannot take over its \"oauth.%s\"; write an entry with effectd guard --url yourself", name)
		}
	}
	return nil
}

// connect tests the connection, if the user wants that (invariant E2).
func (o *Options) connect(e *clientconfig.Entry, d clientconfig.Draft, member string) (err error) {
	expand := func(d clientconfig.Draft, name string) string {
		text, expandErr := e.Expand(d.Scalar(name), o.Getenv)
		err = cmp.Or(err, expandErr)
		return text
	}
	oauth := d.Child("oauth")
	server := remote.Options{Name: e.Name, URL: expand(d, member), Header: http.Header{}, Client: remote.Client{ID: expand(oauth, "clientId"), Scopes: scopesOf(d)}}
	for _, name := range d.Child(e.Dialect.HeadersMember()).Names() {
		server.Header.Add(name, expand(d.Child(e.Dialect.HeadersMember()), name))
	}
	if d.Has(bearerMember) {
		token := strings.TrimSpace(o.Getenv(d.Scalar(bearerMember)))
		if token == "" {
			err = fmt.Errorf("the variable in its %q is not set for this command", bearerMember)
		}
		server.Header.Set("Authorization", "Bearer "+token)
	}
	if err != nil {
		return fmt.Errorf("it is a remote server whose connection cannot be tested: %w", err)
	}
	if server.Client.Port, err = strconv.Atoi(cmp.Or(oauth.Scalar("callbackPort"), "0")); err != nil {
		return errors.New(`its "callbackPort" is not a number`)
	}
	u, err := url.Parse(server.URL)
	if err != nil || u.Host == "" {
		return errors.New("its URL is not valid")
	}
	if len(o.Only) == 0 && !o.Agree(e.Name, u.Host) {
		return errors.New("it is a remote server; to connect to it and guard it, name it in --only")
	}
	if err := o.Connect(server); err != nil {
		return fmt.Errorf("the connection failed: %w", err)
	}
	return nil
}

func restoreRemote(dialect clientconfig.Dialect, d clientconfig.Draft) error {
	errByHand := errors.New("it was written or changed by hand, so its original form is unknown; edit it yourself")
	member, kind, hasType := strings.Cut(valueOf(d, undoFlag), ":")
	at, env, variable := findURLFlags(d), d.Child(dialect.EnvMember()), valueOf(d, "--url-env")
	if member == "" || len(at) != 1 || at[0].end != at[0].start+2 || valueOf(d, "--header") != "" {
		return errByHand
	}
	if bearer := valueOf(d, "--bearer-env"); bearer != "" || d.Has(passedMember) {
		if passed, _ := d.Strings(passedMember); !slices.Equal(passed, []string{bearer}) {
			return errByHand
		}
		d.Set(passedMember, d.Element(passedMember, 0))
		d.Rename(passedMember, bearerMember)
	}
	headers := findFlags(d, "--header-env")
	d.Splice(at[0].end, len(d.Command()))
	d.Strip(at[0].end - 1)
	if d.Has("args") { // the client has reformatted the file
		d.Remove("args")
	}
	if dialect == clientconfig.Opencode {
		d.Set("command", d.Element("command", 0))
	}
	d.Rename("command", member)
	if hasType && d.Has("type") {
		d.Set("type", clientconfig.Quote(kind))
	}
	if variable != "" {
		if !env.Has(variable) {
			return errByHand
		}
		d.Set(member, env.Get(variable))
		if env.Remove(variable); len(env.Names()) == 0 {
			d.Remove(dialect.EnvMember())
		}
	}
	for _, f := range headers {
		name, variable, _ := strings.Cut(f.value, "=")
		if !env.Has(variable) || len(env.Names()) != len(headers) { // another variable must not become a header
			return errByHand
		}
		env.Rename(variable, name)
	}
	if len(headers) > 0 {
		d.Rename(dialect.EnvMember(), dialect.HeadersMember())
	}
	if dialect == clientconfig.Codex && d.Has("env") { // Codex would reject it beside a URL
		return errByHand
	}
	return nil
}
