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
)

var (
	urlMembers     = []string{"url", "httpUrl", "serverUrl"}
	nonWordPattern = regexp.MustCompile(`\W`)
)

// guardRemote turns a remote entry into a command. Its "headers" become its "env", in which every
// client expands variables, and which other users' processes cannot read (invariant E3).
func (o *Options) guardRemote(e *clientconfig.Entry, d clientconfig.Draft, words []string) error {
	member := urlMembers[slices.IndexFunc(urlMembers, d.Has)]
	if err := cmp.Or(e.CheckAccepted(o.Getenv), checkRemote(d, member)); err != nil {
		return err
	}
	if err := o.connect(e, d, member); err != nil {
		return err
	}
	words = append(words, undoFlag, strings.TrimSuffix(member+":"+d.Scalar("type"), ":"))
	oauth := d.Child("oauth") // it stays, and clients ignore it beside a command
	words = slices.Concat(words, flagWords("--oauth-client-id", oauth.Scalar("clientId")),
		flagWords("--oauth-port", oauth.Scalar("callbackPort")), flagWords("--oauth-scope", strings.Join(scopesOf(oauth), ",")))
	if d.Has("type") {
		d.Set("type", clientconfig.Quote("stdio"))
	}
	if headers := d.Child("headers"); len(headers.Names()) > 0 {
		for _, name := range headers.Names() {
			headers.Rename(name, variableFor(name))
			words = append(words, flagWords("--header-env", name+"="+variableFor(name))...)
		}
		d.Rename("headers", "env")
	}
	urlFlag := "--url"
	if canHoldSecret(d.Scalar(member)) {
		if urlFlag = "--url-env"; !d.Has("env") {
			d.AddObject(member, "env")
		}
		d.Child("env").Add("", urlVariable, d.Get(member))
		d.Set(member, clientconfig.Quote(urlVariable))
	}
	d.Rename(member, "command")
	d.Prepend(append(words, urlFlag))
	return nil
}

// secretPattern matches a query, a variable, and a long random-looking part of a path.
var secretPattern = regexp.MustCompile(`[?$]|[^/]/[\w=%-]{24}`)

func canHoldSecret(url string) bool { return secretPattern.MatchString(url) }

func variableFor(header string) string {
	return "EFFECTD_HEADER_" + strings.ToUpper(nonWordPattern.ReplaceAllString(header, "_"))
}

func scopesOf(oauth clientconfig.Draft) []string {
	list, _ := oauth.Strings("scopes")
	return append(list, strings.Fields(oauth.Scalar("scopes"))...)
}

func checkRemote(d clientconfig.Draft, member string) error {
	var variables []string
	for _, name := range d.Child("headers").Names() {
		variables = append(variables, variableFor(name))
	}
	needsEnv := len(variables) > 0 || canHoldSecret(d.Scalar(member))
	switch kind := d.Scalar("type"); {
	case d.Scalar("disabled") == "true", d.Scalar("enabled") == "false":
		return errors.New("it is disabled, so its connection was not tested")
	case !slices.Contains([]string{"", "http", "streamable-http", "streamableHttp"}, kind):
		return fmt.Errorf("it uses the %.20s transport, and guard supports only stdio and streamable HTTP", kind)
	case hasDuplicates(variables):
		return errors.New("two of its headers have nearly the same name")
	case needsEnv && d.Has("env"):
		return errors.New(`guard needs its "env" for its headers and URL; remove that member`)
	}
	for _, name := range append([]string{"args", "auth", "authProviderType", "headersHelper"}, urlMembers...) {
		if name != member && d.Has(name) {
			return fmt.Errorf("guard cannot take over its %q; write an entry with effectd guard --url yourself", name)
		}
	}
	for _, name := range d.Child("oauth").Names() {
		if !slices.Contains([]string{"enabled", "clientId", "callbackPort", "scopes"}, name) {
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
	server := remote.Options{Name: e.Name, URL: expand(d, member), Header: http.Header{}, Client: remote.Client{ID: expand(oauth, "clientId"), Scopes: scopesOf(oauth)}}
	for _, name := range d.Child("headers").Names() {
		server.Header.Add(name, expand(d.Child("headers"), name))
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

func restoreRemote(d clientconfig.Draft) error {
	errByHand := errors.New("it was written or changed by hand, so its original form is unknown; edit it yourself")
	member, kind, hasType := strings.Cut(valueOf(d, undoFlag), ":")
	at, env, variable := findURLFlags(d), d.Child("env"), valueOf(d, "--url-env")
	if member == "" || len(at) != 1 || at[0].end != at[0].start+2 || valueOf(d, "--header") != "" {
		return errByHand
	}
	headers := findFlags(d, "--header-env")
	d.Splice(at[0].end, len(d.Command()))
	d.Strip(at[0].end - 1)
	if d.Has("args") { // the client has reformatted the file
		d.Remove("args")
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
			d.Remove("env")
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
		d.Rename("env", "headers")
	}
	return nil
}
