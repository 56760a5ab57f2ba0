package home

import (
	"fmt"
	"regexp"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

var (
	integerPattern    = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)
	numberLikePattern = regexp.MustCompile(`^[+-]?[0-9][0-9.,_'\x{2019}\x{a0}\x{202f} ]*$`)
)

// checkIntegers rejects ambiguous numbers such as 20.000, 20,000 and 020000. It can safely require
// plain integers, because none of the settings in effectd.yaml accepts a fraction.
func checkIntegers(file string, text []byte) error {
	plain, err := decodeText(file, text)
	if err != nil {
		return err
	}
	if err := checkExpansion(file, plain); err != nil {
		return err
	}
	doc, _ := parser.ParseBytes(plain, 0)
	if doc == nil {
		return nil // the decoder reports the syntax error
	}
	n := &numberChecker{}
	for _, d := range doc.Docs {
		if d.Body != nil {
			ast.Walk(n, d.Body)
		}
	}
	if n.invalid == nil {
		return nil
	}
	at := n.invalid.GetToken()
	return fmt.Errorf("%s:%d:%d: the number %s is ambiguous; use plain digits, such as 20000", file, at.Position.Line, at.Position.Column, at.Value)
}

// numberChecker finds the first number that is not a plain integer.
type numberChecker struct{ invalid ast.Node }

// Visit implements [ast.Visitor].
func (n *numberChecker) Visit(node ast.Node) ast.Visitor {
	if n.invalid != nil {
		return nil
	}
	switch node := node.(type) {
	case *ast.MappingValueNode: // skip the key
		ast.Walk(n, node.Value)
		return nil
	case *ast.IntegerNode, *ast.FloatNode, *ast.StringNode:
		at := node.GetToken()
		if at.Type == token.SingleQuoteType || at.Type == token.DoubleQuoteType {
			return n
		}
		if text := at.Value; numberLikePattern.MatchString(text) && !integerPattern.MatchString(text) {
			n.invalid = node
		}
	}
	return n
}

// findValue returns the position of a top-level key's value, or nil if the key has none.
func findValue(file string, text []byte, key string) *token.Position {
	plain, _ := decodeText(file, text) // the caller has decoded the file
	doc, _ := parser.ParseBytes(plain, 0)
	if doc == nil {
		return nil
	}
	for _, d := range doc.Docs {
		if settings, ok := d.Body.(*ast.MappingNode); ok {
			for _, pair := range settings.Values {
				if pair.Key.GetToken().Value == key && pair.Value.Type() != ast.NullType {
					return pair.Value.GetToken().Position
				}
			}
		}
	}
	return nil
}
