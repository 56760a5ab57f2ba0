package operation

import (
	"errors"
	"fmt"
	"strings"
)

// A templatePiece is one part of a template. It is either literal text or an expression enclosed in
// `${...}`.
type templatePiece struct {
	literal string
	source  string // source of the expression; empty for literal text
}

var (
	errUnclosedExpression = errors.New("an expression that starts with \"${\" is missing its closing \"}\"")
	// used when the expression is part of a template
	errTemplateExpressionFailed = errors.New("an expression in the template cannot be computed")
	// errValueExpressionFailed is used instead of errTemplateExpressionFailed when the expression
	// is the entire value of a setting, rather than part of a template.
	errValueExpressionFailed = errors.New("the expression cannot be computed")
)

// splitTemplate splits a template into literal text and expressions. The sequence `$${` produces a
// literal `${`. To find the closing brace of an expression, it follows CEL syntax, so braces can
// nest, and braces inside strings and comments are ignored.
func splitTemplate(s string) ([]templatePiece, error) {
	var out []templatePiece
	var literal strings.Builder
	for s != "" {
		switch {
		case strings.HasPrefix(s, "$${"):
			literal.WriteString("${")
			s = s[3:]
		case strings.HasPrefix(s, "${"):
			end := findExpressionEnd(s[2:])
			if end < 0 {
				return nil, errUnclosedExpression
			}
			source := strings.TrimSpace(s[2 : 2+end])
			if source == "" {
				return nil, errors.New("empty ${}")
			}
			if literal.Len() > 0 {
				out = append(out, templatePiece{literal: literal.String()})
				literal.Reset()
			}
			out = append(out, templatePiece{source: source})
			s = s[2+end+1:]
		default:
			literal.WriteByte(s[0])
			s = s[1:]
		}
	}
	if literal.Len() > 0 {
		out = append(out, templatePiece{literal: literal.String()})
	}
	return out, nil
}

// findExpressionEnd returns the index of the brace that closes the expression at the start of s, or
// -1 if the expression is not closed.
func findExpressionEnd(s string) int {
	depth := 0
	for i := 0; i < len(s); {
		switch c := s[i]; {
		case c == '"' || c == '\'':
			n := stringLiteralLen(s[i:], i > 0 && hasRawPrefix(s[:i]))
			if n < 0 {
				return -1
			}
			i += n
			continue
		case strings.HasPrefix(s[i:], "//"):
			n := strings.IndexByte(s[i:], '\n')
			if n < 0 {
				return -1
			}
			i += n
		case c == '{':
			depth++
		case c == '}' && depth == 0:
			return i
		case c == '}':
			depth--
		}
		i++
	}
	return -1
}

// hasRawPrefix reports whether the text before a string literal ends with a raw-string prefix: r,
// rb or br.
func hasRawPrefix(before string) bool {
	i := len(before)
	for i > 0 && strings.IndexByte("rRbB", before[i-1]) >= 0 {
		i--
	}
	if i > 0 && isWordChar(before[i-1]) { // the letters are the end of an identifier, not a prefix
		return false
	}
	return strings.ContainsAny(before[i:], "rR")
}

func isWordChar(c byte) bool {
	return c == '_' || c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
}

// stringLiteralLen returns the length of the CEL string literal at the start of s, or −1.
func stringLiteralLen(s string, raw bool) int {
	quote := s[:1]
	if strings.HasPrefix(s, strings.Repeat(quote, 3)) {
		quote = s[:3]
	}
	for i := len(quote); i < len(s); i++ {
		if s[i] == '\\' && !raw {
			i++
			continue
		}
		if strings.HasPrefix(s[i:], quote) {
			return i + len(quote)
		}
	}
	return -1
}

// A template is a compiled string with embedded expressions.
type template struct {
	parts   []templatePart
	secrets []string // names of the secrets that the template uses
}

type templatePart struct {
	literal string
	program *program // nil for literal text
	escape  func(string) (string, error)
}

// compileEscapedTemplate compiles a template that may use the variables in s. The literal text
// before each expression determines how the expression's value is escaped.
func (c *compiler) compileEscapedTemplate(n *node, l *exprCompiler, s varSet, escape func(before string) func(string) (string, error)) *template {
	source := c.parseStringValue(n)
	if source == "" {
		return nil
	}
	pieces, err := splitTemplate(source)
	if err != nil {
		c.errorf(n, "%s", err)
		return nil
	}
	t := &template{}
	before := ""
	for _, p := range pieces {
		if p.source == "" {
			t.parts = append(t.parts, templatePart{literal: p.literal})
			before += p.literal
			c.refuseBareExpression(n, p.literal)
			continue
		}
		prog, err := l.compile(p.source, s, textKinds...)
		if err != nil {
			c.errorf(n, "${%s}: %s", p.source, err)
			continue
		}
		t.parts = append(t.parts, templatePart{program: prog, escape: escape(before)})
		t.secrets = append(t.secrets, prog.secrets...)
	}
	return t
}

// render evaluates the template. If path is not nil, it also checks the path segments.
func (t *template) render(v *scope, path *segmentChecker) (string, error) {
	if len(t.parts) == 1 && t.parts[0].program == nil {
		return t.parts[0].literal, nil
	}
	out := make([]byte, 0, 128)
	for _, p := range t.parts {
		if p.program == nil {
			out = append(out, p.literal...)
			if err := path.scanLiteral(out, len(out)-len(p.literal)); err != nil {
				return "", err
			}
			continue
		}
		value, err := p.program.eval(v)
		if err != nil {
			return "", errTemplateExpressionFailed
		}
		s, err := toTemplateText(value)
		if err != nil {
			return "", err
		}
		if s, err = p.escape(s); err != nil {
			return "", err
		}
		out = append(out, s...)
		path.recordSubstitution()
		if len(out) > maxRenderedBytes {
			return "", fmt.Errorf("the rendered value is longer than %d bytes", maxRenderedBytes)
		}
	}
	return string(out), path.finish(out)
}

// maxRenderedBytes is the maximum size of a rendered template, in bytes.
const maxRenderedBytes = 8 << 10
