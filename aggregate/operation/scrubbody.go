package operation

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
	"strings"
	"unicode/utf8"
)

// scrubBody is like [Scrubber.Text], but keeps valid JSON valid. Plain replacement breaks it if a
// secret occurs in a number, begins or ends inside an escape, or spans several tokens.
func (s *Scrubber) scrubBody(body []byte) []byte {
	text, lenient := string(body), jsontext.AllowInvalidUTF8(true)
	matches := s.findDisjoint(text)
	replaced := jsontext.Value(replaceMatches(text, matches))
	if len(matches) == 0 || replaced.IsValid() || !jsontext.Value(body).IsValid(lenient) {
		return replaced
	}
	var out bytes.Buffer
	names, uses := map[string]string{}, map[string]int{} // the scrubbed names, by original and by result
	done, tokens := 0, jsontext.NewDecoder(bytes.NewReader(body), lenient)
	for {
		token, err := tokens.ReadToken()
		if err != nil { // the end of the body
			return append(out.Bytes(), text[done:]...)
		}
		end := int(tokens.InputOffset())
		start := end - len(strings.TrimLeft(text[done:end], " \t\r\n,:"))
		for len(matches) > 0 && matches[0].end <= start {
			matches = matches[1:]
		}
		scrubbed := text[start:end]
		switch kind := token.Kind(); {
		case len(matches) == 0 || matches[0].start >= end:
		case kind == '0':
			scrubbed = `"` + replaceCharacters(text, start, end, matches) + `"`
		case kind == '"':
			scrubbed = `"` + replaceCharacters(text, start+1, end-1, matches) + `"`
			// Two names of an object must not become equal.
			if parent, n := tokens.StackIndex(tokens.StackDepth()); parent == '{' && n%2 == 1 {
				if names[text[start:end]] == "" {
					uses[scrubbed]++
					names[text[start:end]] = numberName(scrubbed, uses[scrubbed])
				}
				scrubbed = names[text[start:end]]
			}
		}
		out.WriteString(text[done:start])
		out.WriteString(scrubbed)
		done = end
	}
}

func numberName(quoted string, n int) string {
	if n == 1 {
		return quoted
	}
	return quoted[:len(quoted)-1] + " " + strconv.Itoa(n) + `"`
}

// replaceCharacters returns text[start:end], which is a number or the inside of a JSON string,
// with a placeholder for the characters that a match covers even in part.
func replaceCharacters(text string, start, end int, matches []match) string {
	var out strings.Builder
	isReplaced := false // whether the placeholder of matches[0] has been written
	for i := start; i < end; {
		next := i + jsonCharacterLen(text[i:end])
		for len(matches) > 0 && matches[0].end <= i {
			matches, isReplaced = matches[1:], false
		}
		if len(matches) == 0 || matches[0].start >= next {
			out.WriteString(text[i:next])
		} else if !isReplaced {
			out.WriteString(matches[0].placeholder)
			isReplaced = true
		}
		i = next
	}
	return out.String()
}

// jsonCharacterLen returns the length of the character or escape that starts a valid JSON string.
func jsonCharacterLen(text string) int {
	const escapeLen = len(`\u0000`)
	switch {
	case text[0] != '\\':
		_, size := utf8.DecodeRuneInString(text)
		return size
	case text[1] != 'u':
		return 2
	}
	if unit, _ := strconv.ParseUint(text[2:escapeLen], 16, 16); unit&0xfc00 == 0xd800 && strings.HasPrefix(text[escapeLen:], `\u`) {
		return 2 * escapeLen // a surrogate pair
	}
	return escapeLen
}
