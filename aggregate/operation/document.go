package operation

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"github.com/effectd/effectd/events"
)

// Size limits for a contract's source.
const (
	maxSourceSize = 48 << 10 // in bytes; the source must fit in a single log entry
	maxDepth      = 48       // maximum nesting depth of mappings and lists
)

// A nodeKind is the JSON type of a node.
type nodeKind uint8

const (
	nullNode nodeKind = iota
	stringNode
	integerNode
	doubleNode
	booleanNode
	listNode
	objectNode
)

var nodeKindNames = [...]string{nullNode: "nothing", stringNode: "a string", integerNode: "an integer", doubleNode: "a number", booleanNode: "true or false", listNode: "a list", objectNode: "a mapping"}

func (s nodeKind) String() string { return nodeKindNames[s] }

// A node is a value in the YAML document, together with its source position. A mapping uses the
// position of its key, so that errors about missing fields point at the key.
type node struct {
	shape        nodeKind
	line, column int
	key          string // path from the document root, such as "adapter.url"
	text         string // scalars only: the source text, with quotes and escapes resolved
	value        any    // scalars only: the JSON value
	items        []*node
	fields       []field // in source order
	invalid      bool    // an error has already been reported for this node
}

type field struct {
	name         string
	line, column int
	value        *node
}

// get returns the value of a field, or nil if n is nil or has no such field.
func (n *node) get(name string) *node {
	if n == nil {
		return nil
	}
	for i := range n.fields {
		if n.fields[i].name == name {
			return n.fields[i].value
		}
	}
	return nil
}

// toJSONValue converts n to a value that can be encoded as JSON.
func (n *node) toJSONValue() any {
	switch n.shape {
	case listNode:
		out := make([]any, len(n.items))
		for i, item := range n.items {
			out[i] = item.toJSONValue()
		}
		return out
	case objectNode:
		out := make(map[string]any, len(n.fields))
		for _, f := range n.fields {
			out[f.name] = f.value.toJSONValue()
		}
		return out
	default:
		return n.value
	}
}

// parse parses the single YAML document in source. It returns nil if source cannot be parsed.
func (c *compiler) parse(source []byte) *node {
	switch {
	case len(source) > maxSourceSize:
		c.errorAt(1, 1, "", "the file is longer than %d bytes", maxSourceSize)
		return nil
	case !utf8.Valid(source), strings.ContainsRune(string(source), 0):
		c.errorAt(1, 1, "", "the file is not valid UTF-8 text")
		return nil
	}
	tokens := lexer.Tokenize(string(source))
	if line, column, deeper := findExcessNesting(tokens, maxDepth+1); deeper {
		c.errorAt(line, column, "", "the document is nested more than %d levels deep", maxDepth)
		return nil
	}
	if line, by := findFalseLineBreakInYAML(tokens); by != "" && c.proposed {
		c.errorAt(line, 1, "", "%s", falseLineBreakMessage(by))
		return nil
	}
	file, err := parseYAML(tokens)
	if err != nil {
		line, column := 1, 1
		message := "malformed YAML"
		var at yaml.Error
		if errors.As(err, &at) {
			message = Unquoted(at.GetMessage())
			if tk := at.GetToken(); tk != nil && tk.Position != nil {
				line, column = tk.Position.Line, tk.Position.Column
			}
		}
		c.errorAt(line, column, "", "%s", events.WithLookalike(message, string(source), line))
		return nil
	}
	return c.convertDocument(file)
}

// Unquoted adds a hint to an error message from the YAML library. It recognizes tabs, Markdown code
// fences, and unquoted values that contain YAML syntax, which is common in expressions.
func Unquoted(message string) string {
	switch {
	case strings.Contains(message, "'\t'"), strings.Contains(message, "tab character"):
		return "a tab is not allowed here; indent YAML with spaces"
	case strings.HasPrefix(message, "'`' is a reserved character"):
		return message + "; if the file contains Markdown code fences, remove them"
	}
	if strings.HasSuffix(message, "must be specified") || strings.HasPrefix(message, "mapping value is not allowed") {
		return message + "; check the indentation, and if the value contains a colon, comma, bracket or brace, put it in quotes"
	}
	return message
}

// parseYAML parses tokens into a syntax tree. Because the source is untrusted, it recovers from any
// panic in the YAML library and returns an error instead.
func parseYAML(tokens token.Tokens) (file *ast.File, err error) {
	defer func() {
		if recover() != nil {
			file, err = nil, fmt.Errorf("malformed YAML")
		}
	}()
	return parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
}

func (c *compiler) convertDocument(file *ast.File) *node {
	var root *node
	for _, doc := range file.Docs {
		if doc == nil || doc.Body == nil {
			continue
		}
		if root != nil {
			line, column := nodePosition(doc.Body)
			c.errorAt(line, column, "", "found a second YAML document, but a file can contain only one contract")
			return nil
		}
		root = c.convertNode(doc.Body, "", 0)
	}
	if root == nil {
		c.errorAt(1, 1, "", "the file contains no contract")
		return nil
	}
	if root.shape != objectNode {
		c.errorf(root, "must be a mapping, got %s", root.shape)
		return nil
	}
	root.line, root.column = 1, 1
	return root
}

// falseLineBreakMessage returns the error message for a comment that contains a misleading line
// break character. Editors display such a character as the start of a new line, but YAML and CEL
// treat the text after it as part of the comment.
func falseLineBreakMessage(by string) string {
	return by + " is not a line break in YAML, so it does not end this comment; save the file with LF or CRLF line endings"
}

func nodePosition(n ast.Node) (line, column int) {
	if tk := n.GetToken(); tk != nil && tk.Position != nil {
		return tk.Position.Line, tk.Position.Column
	}
	return 1, 1
}

func (c *compiler) convertNode(n ast.Node, key string, depth int) *node {
	if n == nil {
		return &node{line: 1, column: 1, key: key}
	}
	line, column := nodePosition(n)
	out := &node{line: line, column: column, key: key}
	if depth > maxDepth {
		c.markInvalid(out, fmt.Sprintf("the document is nested more than %d levels deep", maxDepth))
		return out
	}
	switch n := n.(type) {
	case *ast.MappingNode:
		c.convertMapping(out, n.Values, depth)
	case *ast.MappingValueNode:
		c.convertMapping(out, []*ast.MappingValueNode{n}, depth)
	case *ast.SequenceNode:
		out.shape = listNode
		for i, item := range n.Values {
			out.items = append(out.items, c.convertNode(item, fmt.Sprintf("%s[%d]", key, i), depth+1))
		}
	default:
		c.convertScalar(out, n)
	}
	return out
}

func (c *compiler) convertMapping(out *node, values []*ast.MappingValueNode, depth int) {
	out.shape = objectNode
	for i, v := range values {
		line, column := nodePosition(v.Key)
		if i == 0 {
			out.line, out.column = line, column
		}
		name, ok := v.Key.(*ast.StringNode)
		if !ok {
			c.errorAt(line, column, out.key, "a key must be a string; put it in quotes (anchors, merges and complex keys are "+
				"not supported)")
			continue
		}
		c.checkAmbiguity(out.key, name)
		if out.get(name.Value) != nil {
			c.errorAt(line, column, joinKey(out.key, name.Value), "duplicate key")
			continue
		}
		child := c.convertNode(v.Value, joinKey(out.key, name.Value), depth+1)
		if child.shape == objectNode || child.shape == listNode || child.shape == nullNode {
			child.line, child.column = line, column
		}
		out.fields = append(out.fields, field{name: name.Value, line: line, column: column, value: child})
	}
}

func joinKey(key, name string) string {
	if key == "" {
		return name
	}
	return key + "." + name
}

// checkAmbiguity reports an error if n is an ambiguous YAML scalar. It skips contracts that are
// already registered, because their meaning must not change. It also skips file modes, which are
// always read as octal.
func (c *compiler) checkAmbiguity(key string, n ast.Node) {
	if !c.proposed || key == "adapter.mode" || n.GetToken() == nil {
		return
	}
	if why := Ambiguity(n.GetToken()); why != "" {
		line, column := nodePosition(n)
		c.errorAt(line, column, key, "%s", why)
	}
}

func (c *compiler) convertScalar(out *node, n ast.Node) {
	c.checkAmbiguity(out.key, n)
	switch n := n.(type) {
	case *ast.NullNode:
		out.shape = nullNode
	case *ast.StringNode:
		out.shape, out.text, out.value = stringNode, n.Value, n.Value
		if c.proposed && n.Token.Type == token.StringType && hasSmartQuotes(n.Value) {
			c.errorf(out, "the value is enclosed in typographic quotes, which YAML treats as part of the value: %s", events.Lookalike(n.Value))
		}
	case *ast.LiteralNode:
		out.shape, out.text, out.value = stringNode, n.Value.Value, n.Value.Value
	case *ast.BoolNode:
		out.shape, out.text, out.value = booleanNode, n.Token.Value, n.Value
	case *ast.IntegerNode:
		out.shape, out.text = integerNode, n.Token.Value
		v, ok := toSafeInteger(n.Value)
		if !ok {
			c.markInvalid(out, "integer beyond ±(2^53−1)")
		}
		out.value = v
	case *ast.FloatNode:
		out.shape, out.text, out.value = doubleNode, n.Token.Value, n.Value
		if math.IsInf(n.Value, 0) || math.Abs(n.Value) > float64(events.MaxAmount) {
			c.markInvalid(out, "number beyond ±(2^53−1)")
		}
	default:
		c.markInvalid(out, "YAML anchors, aliases, tags and special numbers such as .inf are not supported in contracts")
	}
}

// hasSmartQuotes reports whether value is enclosed in typographic (curly) quotes, such as those
// inserted by word processors.
func hasSmartQuotes(value string) bool {
	first, size := utf8.DecodeRuneInString(value)
	last, _ := utf8.DecodeLastRuneInString(value[min(size, len(value)):])
	return strings.ContainsRune("“”„‘’", first) && strings.ContainsRune("“”‘’", last)
}

// markInvalid reports an error for n and suppresses any further errors for the same node.
func (c *compiler) markInvalid(n *node, message string) {
	c.errorf(n, "%s", message)
	n.invalid = true
}

func toSafeInteger(v any) (int64, bool) {
	switch v := v.(type) {
	case int64:
		return v, v >= -events.MaxAmount
	case uint64:
		return int64(v), v <= uint64(events.MaxAmount)
	default:
		return 0, false
	}
}
