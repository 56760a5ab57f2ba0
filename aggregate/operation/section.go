package operation

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// A section is a YAML mapping in an operation file that has been checked for unknown keys.
type section struct {
	*node
	c *compiler
}

// parseSection checks that n is a mapping that has only the given keys. If n is not a mapping, it
// reports an error and returns an empty section.
func (c *compiler) parseSection(n *node, keys ...string) section {
	if n.shape != objectNode {
		c.errorf(n, "must be a mapping, got %s", n.shape)
		return section{&node{shape: nullNode, line: n.line, column: n.column, key: n.key}, c}
	}
	for _, f := range n.fields {
		if !slices.Contains(keys, f.name) {
			c.errorAt(f.line, f.column, joinKey(n.key, f.name), "%s", events.WithLookalike("unknown key; expected one of "+strings.Join(keys, ", "), f.name, 1))
		}
	}
	return section{n, c}
}

// withFormat2Keys returns keys, extended with the keys in since2 if the contract uses log format 2
// or later.
func (c *compiler) withFormat2Keys(keys []string, since2 ...string) []string {
	if c.format < 2 {
		return keys
	}
	return append(keys, since2...)
}

// withFormat3Keys returns keys, extended with the keys in `added` if the contract uses log format 3
// or later.
func (c *compiler) withFormat3Keys(keys []string, added ...string) []string {
	if c.format < 3 {
		return keys
	}
	return append(slices.Clip(keys), added...)
}

// withFormat4Keys is like [compiler.withFormat3Keys] for log format 4.
func (c *compiler) withFormat4Keys(keys []string, added ...string) []string {
	if c.format < 4 {
		return keys
	}
	return append(slices.Clip(keys), added...)
}

// withFormat5Keys is like [compiler.withFormat3Keys] for log format 5.
func (c *compiler) withFormat5Keys(keys []string, added ...string) []string {
	if c.format < 5 {
		return keys
	}
	return append(slices.Clip(keys), added...)
}

func (c *compiler) withFormat6Keys(keys []string, added ...string) []string {
	if c.format < 6 {
		return keys
	}
	return append(slices.Clip(keys), added...)
}

func (c *compiler) withFormat7Keys(keys []string, added ...string) []string {
	if c.format < 7 {
		return keys
	}
	return append(slices.Clip(keys), added...)
}

// requireField returns a required field. If the field is missing, it reports an error and returns
// nil.
func (s section) requireField(name string) *node {
	n := s.get(name)
	if n == nil && s.shape == objectNode {
		s.c.errorAt(s.line, s.column, joinKey(s.key, name), "missing")
	}
	return n
}

// The parse methods below treat a nil node as a value that was omitted. They return the zero value
// if the value is omitted or invalid.

func (c *compiler) parseStringValue(n *node) string {
	if n == nil {
		return ""
	}
	if n.shape != stringNode {
		c.errorf(n, "must be a string, got %s", n.shape)
		return ""
	}
	if n.text == "" {
		c.errorf(n, "empty")
	}
	return n.text
}

func (c *compiler) parseBoolValue(n *node) bool {
	if n == nil {
		return false
	}
	v, ok := n.value.(bool)
	if !ok {
		c.errorf(n, "must be true or false, got %s", n.shape)
	}
	return v
}

func (c *compiler) parseIntValue(n *node, low, high, absent int64) int64 {
	if n == nil {
		return absent
	}
	v, ok := n.value.(int64)
	switch {
	case !ok || n.shape != integerNode:
		c.errorf(n, "must be an integer, got %s", n.shape)
	case v < low || v > high:
		c.errorf(n, "must be between %d and %d", low, high)
	}
	return v
}

var wholeDaysPattern = regexp.MustCompile(`^([0-9]{1,5})d$`)

func (c *compiler) parseDurationValue(n *node, low, high, absent time.Duration) time.Duration {
	if n == nil {
		return absent
	}
	if n.shape != stringNode && (c.format < 3 || n.text != "0") {
		c.errorf(n, "must be a duration such as 30s, 12h or 30d, got %s", n.shape)
		return absent
	}
	d, err := duration.Parse(n.text)
	// Released versions must be able to compile the text that is logged in their formats.
	isReadable := c.format >= 4 || !strings.Contains(n.text, "d") || c.format == 3 && wholeDaysPattern.MatchString(n.text)
	switch {
	case err != nil:
		c.errorf(n, "must be a duration: %s", err)
	case !isReadable:
		c.errorf(n, "must be a duration that log format %d supports: write %s", c.format, duration.FormatWithoutDays(d))
	case d < low || d > high:
		c.errorf(n, "must be between %s and %s", duration.Format(low), duration.Format(high))
	}
	return d
}

func (c *compiler) parseTokenValue(n *node) string {
	s := c.parseStringValue(n)
	if s != "" && !events.ValidToken(s) {
		c.errorf(n, "must be 1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\"")
		return ""
	}
	return s
}

// parseEnumValue parses a string that must be one of the given words.
func (c *compiler) parseEnumValue(n *node, words ...string) string {
	s := c.parseStringValue(n)
	if s != "" && !slices.Contains(words, s) {
		c.errorf(n, "must be one of %s", strings.Join(words, ", "))
		return ""
	}
	return s
}

// parseListItems returns the items of the YAML list n. It reports an error if there are more than
// `limit` items.
func (c *compiler) parseListItems(n *node, limit int) []*node {
	if n == nil {
		return nil
	}
	if n.shape != listNode {
		c.errorf(n, "must be a list, got %s", n.shape)
		return nil
	}
	if len(n.items) > limit {
		c.errorf(n, "must not have more than %d items", limit)
		return nil
	}
	return n.items
}

// parseNameList parses a list of distinct strings, each of which must satisfy the `valid`
// predicate.
func (c *compiler) parseNameList(n *node, limit int, valid func(string) bool, want string) []string {
	var out []string
	for _, item := range c.parseListItems(n, limit) {
		s := c.parseStringValue(item)
		switch {
		case s == "":
		case !valid(s):
			c.errorf(item, "must be %s", want)
		case slices.Contains(out, s):
			c.errorf(item, "listed twice")
		default:
			out = append(out, s)
		}
	}
	return out
}

// parseMapFields returns the fields of the YAML mapping n. It reports an error if there are more
// than `limit` fields.
func (c *compiler) parseMapFields(n *node, limit int) []field {
	if n == nil {
		return nil
	}
	if n.shape != objectNode {
		c.errorf(n, "must be a mapping, got %s", n.shape)
		return nil
	}
	if len(n.fields) > limit {
		c.errorf(n, "must not have more than %d keys", limit)
		return nil
	}
	return n.fields
}
