package wrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/dispatcher/mcpcall"
	"github.com/effectd/effectd/events"
)

// A Server is one of a plan's servers.
type Server struct {
	Name string
	Left error // why the entry is left as it was, or nil

	entry, original   *clientconfig.Entry
	place             place
	origin            origin        // where the entry comes from, if it has been wrapped before
	seen              sighting      // the sighting that gave the origin, if the entry has no ID
	address, settings string        // see [Server.identify]
	known             *serverRecord // the server's record; only the key and the run are set for a new one
	earlier           *serverRecord // has the owner's choices: `known`, or the server that was copied
	plain             []string

	isDeclaredSame, isDeclaredNew bool            // the server is named in --same-as, or in --new-operations
	isSeparate                    bool            // it has declined the record of its origin, whose settings differ
	predecessors                  []origin        // the servers with calls whose steps it does not share
	leftBehind                    []*serverRecord // the servers that it replaces, and that no entry uses

	launch     *clientconfig.Launch
	launchErr  error
	secrets    operation.Held    // by the secret's name
	values     map[string]string // the same values, by the variable's or header's name
	candidates []*importer.Candidate
	tools      []toolRecord // one for each candidate
	dropped    []string     // "resources" and "prompts", if the server has them
	warnings   []string
	changed    int // the number of operations that were added, changed or retired
}

// inheritedVariables are passed on from this command's environment, as a client would pass its own.
var inheritedVariables = []string{"HOME", "PATH", "USER", "LOGNAME", "SHELL", "DISPLAY"}

func (s *Server) inspect(ctx context.Context, getenv func(string) string, timeout time.Duration) error {
	if data := parseCommand(s.original).data; data != "" {
		return fmt.Errorf("it was wrapped with the ledger in %s, and this ledger does not have its original", data)
	}
	if runsEffectd(s.original) {
		return errors.New("it already runs effectd")
	}
	if s.launchErr != nil {
		return s.launchErr
	}
	if err := s.checkPublic(); err != nil {
		return err
	}
	target := s.separateSecrets(getenv)
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		if value := s.values[name]; strippedEdge.MatchString(value) {
			return fmt.Errorf("the value of %s begins or ends with a line break or an invisible character, which a secret cannot keep; remove that character", name)
		} else if slices.ContainsFunc(append(findCredentials(value), value), func(part string) bool { return slices.Contains(target.Command, part) }) {
			return newSecretError(name, "its arguments")
		}
	}
	public := slices.Concat(target.Command, target.Env, []string{target.Dir, target.URL})
	if name := findSecret(strings.Join(public, "\n"), s.values); name != "" {
		return newSecretError(name, "its other settings")
	}
	listing, err := importer.Inspect(ctx, target, s.secrets, timeout)
	if errors.Is(err, mcpcall.ErrUnauthorized) {
		return fmt.Errorf("%w; correct its headers or, if it uses OAuth, which wrap does not support, run effectd guard %s --only %s",
			err, words.ShellWord(s.place.File), words.ShellWord(s.Name))
	}
	if err != nil {
		return err
	}
	if listing.HasResources {
		s.dropped = append(s.dropped, "resources")
	}
	if listing.HasPrompts {
		s.dropped = append(s.dropped, "prompts")
	}
	target.Instructions = listing.Instructions
	s.candidates, err = importer.FromTools(target, listing.Tools, s.known.Key+"_")
	return err
}

func runsEffectd(e *clientconfig.Entry) bool {
	words := e.Command()
	return len(words) > 1 && filepath.Base(words[0]) == "effectd" && slices.Contains([]string{"mcp", "guard"}, words[1])
}

func (s *Server) checkPublic() error {
	place, safePlace := "args", "env"
	if s.launch.URL != "" {
		place, safePlace = "url", "headers"
	}
	if err := checkPublic(s.launch); err != nil && !slices.Contains(s.plain, place) {
		return fmt.Errorf("%w, which would enter the log as part of an operation file; move it to %q or, if it is not a credential, pass --plain %s",
			err, safePlace, words.ShellWord(s.Name+"/"+place))
	}
	return nil
}

func newSecretError(name, place string) error {
	return fmt.Errorf("the value of %s is a secret, but also appears in %s, which would enter the log; if it is not a credential, pass --plain %s",
		name, place, words.ShellWord(name))
}

// separateSecrets returns the importer's view of the server, in which secrets are only named.
func (s *Server) separateSecrets(getenv func(string) string) importer.Server {
	l := s.launch
	target := importer.Server{Wrapped: s.known.Key, Command: l.Command, Dir: l.Dir, URL: l.URL, SecretEnv: map[string]string{}, Headers: map[string]string{}}
	s.secrets, s.values = operation.Held{}, map[string]string{}
	isPlain := func(name, value string) bool { return slices.Contains(s.plain, name) || isObviouslyPlain(name, value) }
	for _, name := range inheritedVariables {
		if _, isSet := l.Env[name]; !isSet && l.URL == "" && getenv(name) != "" {
			target.Env = append(target.Env, name+"="+getenv(name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Env)) {
		if value := l.Env[name]; isPlain(name, value) {
			target.Env = append(target.Env, name+"="+value)
		} else {
			target.SecretEnv[name] = s.addSecret(name, value)
			s.addParts(name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Headers)) {
		// The secret is the token alone, so that it is also recognized if a server echoes only that.
		value := strings.TrimSpace(l.Headers[name])
		switch scheme := authScheme.FindString(value); {
		case strings.EqualFold(name, "Accept") || strings.EqualFold(name, "Content-Type"): // the adapter sets them
		case isPlain(name, value) && !strings.Contains(value, "${"):
			target.Headers[name] = value
		case strings.EqualFold(name, "Cookie") && hasDistinctCookies(value):
			target.Headers[name] = cookiePair.ReplaceAllStringFunc(value, func(pair string) string {
				cookie, content, _ := strings.Cut(pair, "=")
				if slices.Contains(s.plain, name+"."+cookie) {
					return pair
				}
				return cookie + "=${secret." + s.addSecret(name+"."+cookie, content) + "}"
			})
		default:
			target.Headers[name] = scheme + "${secret." + s.addSecret(name, value[len(scheme):]) + "}"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Substituted)) {
		if len(s.known.Tools) == 0 && !isPlain(name, l.Substituted[name]) && len(l.Substituted[name]) >= minScrubbedBytes {
			s.warnings = append(s.warnings, "the value of "+name+" is in its command line or URL, and so is stored in the log")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		if canOccurByChance(s.values[name]) {
			s.warnings = append(s.warnings, fmt.Sprintf("the value of %s is so short that results may contain it by chance, and the agent then sees "+
				"a placeholder; if it is not a credential, pass --plain %s", name, words.ShellWord(name)))
		}
	}
	target.Secrets = slices.Sorted(maps.Keys(s.secrets))
	return target
}

// addParts makes each credential inside a variable's value a secret of its own, which is then
// recognized if a server echoes only that part. An ordinary word would match unrelated text.
func (s *Server) addParts(name, value string) {
	parts := slices.DeleteFunc(findCredentials(value), func(part string) bool { return len(part) < minScrubbedBytes || canOccurByChance(part) })
	for i, part := range parts[:min(len(parts), maxParts)] {
		if partName := name + ".secret" + strconv.Itoa(i+1); !slices.Contains(s.plain, partName) {
			s.addSecret(partName, part)
		}
	}
}

// maxParts is the number of credentials inside one value that become secrets.
const maxParts = 4

var (
	authScheme       = regexp.MustCompile(`^(?i:bearer|basic|token) +`)
	nonWordCharacter = regexp.MustCompile(`\W`)
	cookiePair       = regexp.MustCompile(`[\w.-]+=[^;\s]+`)
	cookieList       = regexp.MustCompile(`^(?:[\w.-]{1,32}=[^;\s=][^;\s]*(?:; *|$))+$`)
	// strippedEdge matches the characters that the node removes when it reads a secret's file.
	strippedEdge = regexp.MustCompile(`^\s*(?:[\n\x{85}\p{Cf}]|[^\P{Z} ])|(?:[\n\x{85}\p{Cf}]|[^\P{Z} ])\s*$|\r$`)
)

// hasDistinctCookies reports whether each cookie in a header can be a secret of its own, which is
// then recognized if a server echoes only that cookie.
//
// The header must be a simple list of at most eight cookies with different names.
func hasDistinctCookies(header string) bool {
	names, pairs := map[string]bool{}, cookiePair.FindAllString(header, -1)
	for _, pair := range pairs {
		name, _, _ := strings.Cut(pair, "=")
		names[name] = true
	}
	return cookieList.MatchString(header) && len(names) == len(pairs) && len(pairs) <= 8
}

// addSecret returns the name of a new secret. The name includes the server's key, because two
// servers can use the same variable, and because the node's environment would override a secret
// that had the variable's own name.
func (s *Server) addSecret(name, value string) string {
	secret := strings.ToUpper(nonWordCharacter.ReplaceAllString("WRAP_"+s.known.Key+"__"+name, "_"))
	if _, isTaken := s.secrets[secret]; isTaken || len(secret) > 64 {
		secret = secret[:min(len(secret), 55)] + "_" + string(events.DigestBytes([]byte(name))[:8])
	}
	s.secrets[secret], s.values[name] = value, value
	return secret
}

// ownNames returns the names that apply to this server, without the prefix "SERVER/".
func (s *Server) ownNames(names []string) (own []string) {
	for _, name := range names {
		own = append(own, strings.TrimPrefix(name, s.Name+"/"))
	}
	return own
}

func (s *Server) hasTool(name string) bool {
	return slices.ContainsFunc(s.candidates, func(c *importer.Candidate) bool { return c.Source == name || s.Name+"/"+c.Source == name })
}

func (s *Server) knownTool(name string) (toolRecord, bool) {
	i := slices.IndexFunc(s.earlier.Tools, func(t toolRecord) bool { return t.Name == name })
	if i < 0 {
		return toolRecord{Name: name}, false
	}
	return s.earlier.Tools[i], true
}

// choose decides which tools are reads (invariant W2).
func (s *Server) choose(c Choices) {
	var unasked []string
	for _, candidate := range s.candidates {
		t, isKnown := s.knownTool(candidate.Source)
		t.Operation = candidate.Name
		if c.ReadOnly != nil {
			t.ReadOnly, t.ByHint = slices.Contains(s.ownNames(c.ReadOnly), t.Name), false
		}
		if c.ErrorsFail != nil {
			t.ErrorsFail = slices.Contains(s.ownNames(c.ErrorsFail), t.Name)
		}
		if t.ByHint || c.TrustHints && !t.ReadOnly {
			t.ReadOnly, t.ByHint = candidate.LooksReadOnly, candidate.LooksReadOnly
		}
		if !isKnown && !t.ReadOnly && candidate.LooksReadOnly {
			unasked = append(unasked, t.Name)
		}
		s.tools = append(s.tools, t)
	}
	isTrusted := len(unasked) > 0 && c.Ask != nil && c.Ask(s.Name, unasked)
	for i, candidate := range s.candidates {
		t := &s.tools[i]
		if isTrusted && slices.Contains(unasked, t.Name) {
			t.ReadOnly, t.ByHint = true, true
		}
		candidate.ReadOnly, candidate.ErrorsFail = t.ReadOnly, t.ErrorsFail && !t.ReadOnly
	}
}

// generate checks that the operation files can be generated, and drops the tools for which they
// cannot.
func (s *Server) generate(secrets map[string]string) error {
	candidates, tools := s.candidates, s.tools
	s.candidates, s.tools = nil, nil
	var dropped error
	for i, c := range candidates {
		file, err := c.File()
		if err != nil {
			dropped = fmt.Errorf("the tool %s: %w", c.Source, err)
			s.warnings = append(s.warnings, "the agent will not see "+dropped.Error())
			continue
		}
		if name := findSecret(string(file.Text), secrets); name != "" {
			return newSecretError(name, "the operation file of "+c.Source)
		}
		for _, note := range file.Notes {
			s.warnings = append(s.warnings, c.Source+": "+note)
		}
		s.candidates, s.tools = append(s.candidates, c), append(s.tools, tools[i])
	}
	switch {
	case len(candidates) == 0:
		return errors.New("it has no tools")
	case len(s.candidates) == 0:
		return errors.New("none of its tools can be imported: " + dropped.Error())
	}
	return nil
}
