package aggregate

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	maxShortArgumentRunes = 200
	maxShortArguments     = 32
)

// secretName matches the path of an argument that probably holds a credential.
var secretName = regexp.MustCompile(`(?i)passw|pwd($|/)|passphrase|secret|credential|authorization|cookie|token($|/)|(api|access|private)[-_]?key`)

// secretValue matches a URL with a password, or the value of an Authorization header.
var secretValue = regexp.MustCompile(`(?i)://[^/@\s]*:[^/@\s]+@|\bbearer \S{12}`)

// ListedView is like [State.View], and adds the directory and the short arguments of a guarded call,
// if its contract exposes them. Other views lack them, because feeds carry those to other systems.
func (s *State) ListedView(e *Effect, at events.Instant) *wire.Effect {
	v := s.View(e, at)
	if v.Guarded {
		exposed := s.contract(&e.Prepared.Binding).Contract.ExposedOf(e.Prepared)
		arguments, _ := exposed["arguments"].(string)
		v.Directory, _ = exposed["directory"].(string)
		v.ShortArguments = shortArguments(arguments)
	}
	return v
}

// shortArguments lists the one-line values in a JSON object. Names and paths come before prose, so that
// they survive truncation.
func shortArguments(object string) string {
	var names, prose []string
	d := jsontext.NewDecoder(strings.NewReader(object), jsontext.AllowInvalidUTF8(true))
	for len(names)+len(prose) < maxShortArguments {
		token, err := d.ReadToken()
		if err != nil {
			break
		}
		container, count := d.StackIndex(d.StackDepth())
		isKey := container == '{' && count%2 == 1
		if isKey || strings.ContainsRune("{}[]n", rune(token.Kind())) {
			continue
		}
		value, path := token.String(), d.StackPointer()
		label := strings.Join(slices.Collect(path.Tokens()), ".")
		switch {
		case !isShortText(label), !isShortText(value):
		case secretName.MatchString(string(path)), secretValue.MatchString(value):
			prose = append(prose, label+" (hidden)")
		case strings.Contains(value, " "):
			prose = append(prose, label+" "+value)
		default:
			names = append(names, label+" "+value)
		}
	}
	return strings.Join(append(names, prose...), ", ")
}

func isShortText(text string) bool {
	return text != "" && utf8.RuneCountInString(text) <= maxShortArgumentRunes && !strings.Contains(text, "\n")
}
