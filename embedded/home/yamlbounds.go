package home

import (
	"bytes"
	"fmt"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"github.com/effectd/effectd/aggregate/operation"
)

// Limits that keep a small document from expanding into a huge value.
const (
	maxNesting        = 100
	maxAliasExpansion = 1 << 20 // maximum total size of all expanded aliases, in bytes
)

// checkExpansion returns an error if a YAML document is nested too deeply or if its aliases would
// expand to too many bytes.
func checkExpansion(file string, text []byte) error {
	if line, column, deeper := operation.Nested(string(text), maxNesting); deeper {
		return fmt.Errorf("%s:%d:%d: the YAML is nested more than %d levels deep", file, line, column, maxNesting)
	}
	if !bytes.ContainsRune(text, '*') || !bytes.ContainsRune(text, '&') {
		return nil // no alias refers to an anchor
	}
	doc, _ := parser.ParseBytes(text, 0)
	if doc == nil {
		return nil // the decoder reports the syntax error
	}
	r := &aliasCounter{sizes: map[string]int{}, open: map[string]bool{}}
	for _, d := range doc.Docs {
		if d.Body != nil {
			ast.Walk(r, d.Body)
		}
	}
	if r.problem == "" {
		return nil
	}
	p := r.at.GetToken().Position
	return fmt.Errorf("%s:%d:%d: %s", file, p.Line, p.Column, r.problem)
}

// aliasCounter measures the expanded size of a document's aliases without expanding them.
type aliasCounter struct {
	total    int // expanded size of the nodes visited so far
	repeated int
	sizes    map[string]int  // expanded size of each anchor
	open     map[string]bool // anchors currently being visited
	problem  string
	at       ast.Node
}

// Visit implements [ast.Visitor].
func (c *aliasCounter) Visit(n ast.Node) ast.Visitor {
	if c.problem != "" {
		return nil
	}
	switch n := n.(type) {
	case *ast.AnchorNode:
		name, before := n.Name.GetToken().Value, c.total
		c.open[name] = true
		ast.Walk(c, n.Value)
		c.open[name] = false
		c.sizes[name] = c.total - before
		return nil
	case *ast.AliasNode:
		name := n.Value.GetToken().Value
		c.total += c.sizes[name]
		c.repeated += c.sizes[name]
		switch {
		case c.open[name]:
			c.at, c.problem = n, "the YAML alias is recursive: it appears inside the anchor that it refers to"
		case c.repeated > maxAliasExpansion:
			c.at, c.problem = n, fmt.Sprintf("aliases expand to more than %d bytes; use fewer or smaller aliases", maxAliasExpansion)
		}
		return nil
	}
	c.total += 8 // fixed overhead per value, even if it is empty
	if t := n.GetToken(); t != nil {
		c.total += len(t.Value)
	}
	return c
}
