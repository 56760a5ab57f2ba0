package wrap

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

// credentialWord matches the word that ends a credential's name, as in apiKey or --auth-token.
const credentialWord = `(?:(?i:token|secret|passw(?:or)?d|passphrase|api_?key|access_?key|authorization|credentials?|cookie|signature)|` +
	`(?:^|[^A-Za-z])(?i:key|auth|pass|pwd?|pat|pin|sig|bearer)|[a-z](?:Key|Auth|Pass))`

var (
	credentialName   = regexp.MustCompile(credentialWord + `(?:$|[^A-Za-z])`)
	flagPattern      = regexp.MustCompile(`^-\S*$`)
	credentialSuffix = regexp.MustCompile(credentialWord + `$`)
	// credentialPair matches NAME=value, a header and a member of a JSON object.
	credentialPair = regexp.MustCompile(`([\w.-]+)(?:\\?["']?\s*[:=]\s*)\\?["']?([^\s"'&,;]+)`)
	bearerToken    = regexp.MustCompile(`(?i)\b(?:bearer|basic)\s+[\w.~+/=-]{6}`)
	urlPattern     = regexp.MustCompile(`[A-Za-z][A-Za-z0-9+.-]*://[^\s"']+`)
	// userInfo also matches the connection strings of database drivers, which have no scheme.
	userInfo = regexp.MustCompile(`://[^/\s:@]*:[^\s@]+@|https?://[^/\s@]+@|^\w+:[^/\s@]+@\w|(?:^|[=:])\w+/[^/\s@]+@/*[\w.-]+:\d`)
	// userFlag matches the user and password that curl takes, but not the IDs that docker takes.
	userFlag = regexp.MustCompile(`(?:^|\s)(?:-[uU]\s*|--(?:proxy-)?user(?:name)?[\s=]+|--login[\s=]+)["']?[^\s:]+:\d*[^\s\d/"']`)
	// passwordFlag matches -p with a capital letter, which a port or a package's name does not have.
	passwordFlag = regexp.MustCompile(`(?:^|\s)-p\s+[^\s/A-Z]*[A-Z][^\s/]*(?:\s|$)`)
	// joinedPassword matches -pPASSWORD, but neither a port nor a flag such as -project.
	joinedPassword    = regexp.MustCompile(`(?:^|\s)-p(?:[^\s/A-Z]*[A-Z]|=?[a-z]+\d|=?\d+[a-z])[^\s/]*(?:\s|$)`)
	codeParameter     = regexp.MustCompile(`(?i)[?&](?:code|otp|jwt|session(?:_?id)?)=[^&\s]`)
	variableReference = regexp.MustCompile(`\$\w+|\$\{\w+\}`)
	knownPrefix       = regexp.MustCompile(`(?:^|[^\w-])(?:sk-|[sr]k_(?:live|test)_|gh[pousr]_|github_pat_|glpat-|xox[abpr]-|AKIA|AIza|eyJ|ntn_|sbp_|hf_|tvly-)[\w-]{12}|PRIVATE KEY-----`)
	uuidPattern       = regexp.MustCompile(`(?i)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	longWord          = regexp.MustCompile(`[A-Za-z0-9]{20,}`)
	pinnedBy          = regexp.MustCompile(`@sha256:[0-9a-f]{64}|[@#][0-9a-f]{40}\b`)

	plainName = regexp.MustCompile(`^(?:PATH|HOME|USER|LOGNAME|SHELL|TERM|TMPDIR|DISPLAY|TZ|LANG|LC_[A-Z]+|DEBUG|CI|NO_COLOR|FORCE_COLOR|` +
		`PYTHON(?:PATH|UNBUFFERED|IOENCODING)|(?:NODE|APP|RAILS)_ENV|NODE_PATH|(?:\w+_)?(?:LOG_?LEVEL|REGION|PORT|TIMEOUT(?:_MS)?)|RUST_LOG|` +
		`(?i:user-agent|accept-language))$`)
	plainValue = regexp.MustCompile(`^(?i:true|false|yes|no|on|off|none|\d{1,3}|localhost|127\.0\.0\.1)$`)
	// commonValue matches settings that are also weak passwords, so they depend on weakCredentialName.
	commonValue = regexp.MustCompile(`^(?i:\d{1,5}|\d{1,3}(?:\.\d{1,3}){1,3}|\d{1,5}(?:ms|s|m|h|d|[kmg]i?b)|test(?:ing)?|dev(?:elopment)?|prod(?:uction)?|` +
		`staging|sandbox|local|default|auto|main|master|public|postgres|mysql|sqlite|redis|root|admin|user|debug|info|warn(?:ing)?|error|` +
		`json|text|utf-?8|stdio|https?|enabled?|disabled?|null|read-?only)$`)
	weakCredentialName = regexp.MustCompile(`(?i)pass|pw|key|code|pin|otp|cv[vc]|secret|token|auth|cred`)
	plainURL           = regexp.MustCompile(`^https?://[A-Za-z0-9.-]+(?::\d+)?(?:/(?:api|v\d))*/?$`)
	// tokenLabel matches a part of a host name that is long and has a digit between letters.
	tokenLabel = regexp.MustCompile(`(?i)[a-z0-9]{8}[a-z]\d+[a-z]|[a-z]\d+[a-z][a-z0-9]{8}|[a-z0-9]{4}[a-z]\d+[a-z][a-z0-9]{4}`)
)

// isObviouslyPlain reports whether an environment variable or a header cannot be a credential.
// Anything doubtful is a secret.
//
// Common settings such as NODE_ENV, switches such as true, local paths, and URLs that name only a
// host are plain, unless the host looks like a token. So are numbers of up to five digits and words
// such as test or postgres, unless the name suggests a credential.
func isObviouslyPlain(name, value string) bool {
	switch {
	case strings.TrimSpace(value) == "" || name == "PATH":
		return true
	case credentialName.MatchString(name) || containsCredential(value):
		return false
	}
	return plainName.MatchString(name) || plainValue.MatchString(value) || plainURL.MatchString(value) && !tokenLabel.MatchString(value) || isPath(value) ||
		commonValue.MatchString(value) && !weakCredentialName.MatchString(name)
}

// isPath reports whether a value names a file, or a new file in a directory other than the root.
func isPath(value string) bool {
	if strings.HasPrefix(value, "./") || strings.HasPrefix(value, "../") {
		return true
	}
	_, err := os.Stat(value)
	_, dirErr := os.Stat(filepath.Dir(value))
	return filepath.IsAbs(value) && (err == nil || dirErr == nil && filepath.Dir(value) != "/")
}

// canBeCredential reports whether the value that follows a credential's name can be the credential
// itself, as opposed to a switch or a file.
func canBeCredential(value string) bool {
	return value != "" && !plainValue.MatchString(value) && !isPath(value)
}

// containsCredential reports whether text contains something that looks like a credential.
func containsCredential(text string) bool {
	if bearerToken.MatchString(text) || userInfo.MatchString(text) || knownPrefix.MatchString(text) || codeParameter.MatchString(text) {
		return true
	}
	for name, value := range findPairs(text) {
		if credentialSuffix.MatchString(name) && canBeCredential(value) {
			return true
		}
	}
	text = pinnedBy.ReplaceAllString(text, "")
	if slices.ContainsFunc(urlPattern.FindAllString(text, -1), hasRandomPart) {
		return true
	}
	words := strings.FieldsFunc(urlPattern.ReplaceAllString(text, " "), func(r rune) bool { return strings.ContainsRune(" \t\n\"'=,:", r) })
	for i, word := range words {
		if isRandom(word) && !strings.HasPrefix(word, "/") && !isPath(word) || i > 0 && followsCredentialFlag(words[i-1], word) {
			return true
		}
	}
	return false
}

// findPairs yields the names and values in text. Pairs can be nested, as in --env=TOKEN=abc, so each
// search resumes at the previous value.
func findPairs(text string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := text; ; {
			m := credentialPair.FindStringSubmatchIndex(rest)
			if m == nil || !yield(rest[m[2]:m[3]], rest[m[4]:m[5]]) {
				return
			}
			rest = rest[m[4]:]
		}
	}
}

func followsCredentialFlag(flag, value string) bool {
	return flagPattern.MatchString(flag) && credentialSuffix.MatchString(flag) && !strings.HasPrefix(flag, "--no-") &&
		!strings.HasPrefix(value, "-") && canBeCredential(value)
}

// hasRandomPart reports whether a URL seems to grant access to anybody who knows it.
func hasRandomPart(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return isRandom(text)
	}
	rest := u.Path + "?" + u.RawQuery + "#" + u.Fragment
	return u.Scheme != "file" && u.Scheme != "sqlite" && (isRandom(rest) || uuidPattern.MatchString(rest))
}

func isRandom(text string) bool {
	return slices.ContainsFunc(longWord.FindAllString(text, -1), func(word string) bool {
		return strings.ContainsAny(word, "0123456789") && strings.Trim(word, "0123456789") != ""
	})
}

// minScrubbedBytes is the length of the shortest secret that is removed from results.
const minScrubbedBytes = 4

// canOccurByChance reports whether a secret is removed from results, although it is a short value
// or an ordinary word.
//
// Such a value has four or five bytes, or up to eleven lower-case letters.
func canOccurByChance(value string) bool {
	isWord := len(value) < 12 && strings.Trim(value, "abcdefghijklmnopqrstuvwxyz") == ""
	return len(value) >= minScrubbedBytes && (len(value) < 6 || isWord)
}

// findSecret returns the name of a secret whose value occurs in text, or "". A value that can occur
// by chance counts only as a whole word, and one that is too short to be scrubbed does not count.
func findSecret(text string, secrets map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		value := secrets[name]
		if canOccurByChance(value) {
			if regexp.MustCompile(`(?:^|[^A-Za-z0-9]|\\[nrt])` + regexp.QuoteMeta(strings.ToValidUTF8(value, "")) + `(?:$|[^A-Za-z0-9])`).MatchString(text) {
				return name
			}
			continue
		}
		var scrubber operation.Scrubber // it also finds a value that has been escaped
		if scrubber.Add(value, strings.ReplaceAll(value, "'", "''")); scrubber.Text(text) != text {
			return name
		}
	}
	return ""
}

// checkPublic returns an error if the command line or the URL seems to contain a credential
// (invariant W1). The error names the place, but not the value.
func checkPublic(l *clientconfig.Launch) error {
	for _, name := range slices.Sorted(maps.Keys(l.Substituted)) {
		if (credentialName.MatchString(name) || weakCredentialName.MatchString(name)) && canBeCredential(l.Substituted[name]) {
			return fmt.Errorf("the variable %s seems to be a credential", name)
		}
	}
	if containsCredential(l.URL) {
		return errors.New("its URL seems to contain a credential")
	}
	previous := ""
	for i, arg := range l.Command {
		// A shell or the server can replace a reference only if the entry sets that variable.
		arg = variableReference.ReplaceAllStringFunc(arg, func(reference string) string {
			if _, isSet := l.Env[strings.Trim(reference, "${}")]; isSet {
				return "0"
			}
			return reference
		})
		pair := previous + " " + arg
		if i > 0 && (!isPath(arg) && containsCredential(arg) || followsCredentialFlag(previous, arg) || userFlag.MatchString(pair) || passwordFlag.MatchString(pair) ||
			joinedPassword.MatchString(arg)) {
			return fmt.Errorf("its argument %d seems to contain a credential", i)
		}
		previous = arg
	}
	return nil
}
