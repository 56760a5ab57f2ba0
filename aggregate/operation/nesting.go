package operation

import (
	"strings"

	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"

	"github.com/effectd/effectd/events"
)

// Nested reports whether a YAML source is nested more than `levels` deep. If so, it also returns
// the position at which the limit is first exceeded. Call Nested before parsing, because the
// parser's time and memory usage grow quadratically with the nesting depth.
func Nested(source string, levels int) (line, column int, deeper bool) {
	// Tokenizing is slow, and each level begins with one of these characters.
	if strings.Count(source, "[")+strings.Count(source, "{")+strings.Count(source, "-") <= levels {
		return 0, 0, false
	}
	return findExcessNesting(lexer.Tokenize(source), levels)
}

// Comments looks for a misleading YAML comment in source. A comment is misleading if it contains a
// character that editors display as a line break, but that does not end the comment. Comments
// returns the line number and a description of the character, or 0 and "" if there is no such
// comment.
func Comments(source string) (line int, by string) {
	if events.Swallowed(source) == "" {
		return 0, "" // no such character anywhere, so there is no need to tokenize
	}
	return findFalseLineBreakInYAML(lexer.Tokenize(source))
}

func findFalseLineBreakInYAML(tokens token.Tokens) (line int, by string) {
	for _, t := range tokens {
		if t.Type == token.CommentType && t.Position != nil {
			if by := events.Swallowed(t.Value); by != "" {
				return t.Position.Line, by
			}
		}
	}
	return 0, ""
}

func findExcessNesting(tokens token.Tokens, levels int) (line, column int, deeper bool) {
	var lists []int // columns of the block lists that enclose the token
	flow, last := 0, 0
	for _, t := range tokens {
		p := t.Position
		if p == nil || t.Type == token.CommentType {
			continue
		}
		// on a new line, close any lists that the token is not indented under
		if flow == 0 && p.Line != last {
			for len(lists) > 0 && lists[len(lists)-1] >= p.Column {
				lists = lists[:len(lists)-1]
			}
		}
		last = p.Line
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			flow++
		case token.SequenceEndType, token.MappingEndType:
			flow = max(0, flow-1)
		case token.SequenceEntryType:
			lists = append(lists, p.Column)
		}
		if flow+len(lists) > levels {
			return p.Line, p.Column, true
		}
	}
	return 0, 0, false
}
