package operation

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

var (
	errFormNotMap           = errors.New("form encoding requires the expression to evaluate to a map")
	errNestedList           = errors.New("a form cannot contain a nested list (a list directly inside a list)")
	errMapInRepeatedList    = errors.New("a form with \"form_lists: repeat\" cannot contain a map inside a list")
	errInvalidFormFieldName = errors.New("a nested form field has an empty name, or a name that contains a bracket")
)

// encodeForm encodes a JSON object as application/x-www-form-urlencoded, with fields sorted by
// name. Null values, empty lists and empty maps produce no parameter.
func encodeForm(value any, repeatLists bool) ([]byte, error) {
	members, ok := value.(map[string]any)
	if !ok {
		return nil, errFormNotMap
	}
	f := formEncoder{out: []byte{}, repeatLists: repeatLists}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if err := f.add(url.QueryEscape(name), members[name], false); err != nil {
			return nil, err
		}
	}
	return f.out, nil
}

type formEncoder struct {
	out         []byte
	repeatLists bool
}

// add appends the form parameters that encode value. The caller must have escaped name already.
func (f *formEncoder) add(name string, value any, inList bool) error {
	var text string
	switch value := value.(type) {
	case nil:
		return nil
	case []any:
		return f.addList(name, value, inList)
	case map[string]any:
		return f.addMap(name, value, inList)
	case string:
		text = value
	case bool:
		text = strconv.FormatBool(value)
	case int64:
		text = strconv.FormatInt(value, 10)
	case float64:
		text = strconv.FormatFloat(value, 'f', -1, 64)
	}
	if len(f.out) > 0 {
		f.out = append(f.out, '&')
	}
	// Check the size after every parameter. Each nested item repeats its parent's name, so a long
	// name can make the body grow very quickly.
	f.out = append(f.out, name+"="+url.QueryEscape(text)...)
	if len(f.out) > maxBodyBytes {
		return errBodyTooLong
	}
	return nil
}

func (f *formEncoder) addList(name string, items []any, inList bool) error {
	if inList {
		return errNestedList
	}
	for i, item := range items {
		itemName := name
		if !f.repeatLists {
			itemName += "[" + strconv.Itoa(i) + "]"
		}
		if err := f.add(itemName, item, true); err != nil {
			return err
		}
	}
	return nil
}

func (f *formEncoder) addMap(name string, members map[string]any, inList bool) error {
	if inList && f.repeatLists {
		return errMapInRepeatedList
	}
	for _, member := range slices.Sorted(maps.Keys(members)) {
		// Reject names that would change the structure of the form (invariant O3). Escaping the
		// brackets would not help, because services decode a parameter name before they split it at
		// the brackets.
		if member == "" || strings.ContainsAny(member, "[]") {
			return errInvalidFormFieldName
		}
		if err := f.add(name+"["+url.QueryEscape(member)+"]", members[member], false); err != nil {
			return err
		}
	}
	return nil
}

// checkForm reports an error if the body expression and the payload schema show that the body
// cannot be form-encoded. encodeForm catches the remaining cases when the request is rendered.
func (c *compiler) checkForm(r *request, at *node, l *exprCompiler, vars varSet) {
	source := "payload"
	if r.body != nil {
		source = at.text
	}
	_, checked, _, err := l.check(source, vars)
	if err == nil {
		f := formChecker{tree: checked.NativeRep(), input: c.inputSchema, repeatLists: r.repeatLists}
		if kinds := f.selectedSchema(f.tree.Expr()).get("type").stringValues(); len(kinds) > 0 && !slices.Contains(kinds, "object") {
			err = errFormNotMap
		} else {
			err = f.checkExpr(f.tree.Expr(), false)
		}
	}
	if err != nil {
		c.errorf(at, "%s", err)
	}
}

type formChecker struct {
	tree        *ast.AST
	input       *node // the payload's schema, or nil if the contract does not define one
	repeatLists bool
}

// checkNesting returns an error if a list or map is nested in a way that a form cannot represent.
func (f formChecker) checkNesting(isList, isMap, inList bool) error {
	switch {
	case inList && isList:
		return errNestedList
	case inList && isMap && f.repeatLists:
		return errMapInRepeatedList
	}
	return nil
}

func (f formChecker) checkExpr(e ast.Expr, inList bool) error {
	err := cmp.Or(f.checkCELType(f.tree.GetType(e.ID()), inList), f.checkSchema(f.selectedSchema(e), inList))
	switch e.Kind() {
	case ast.ListKind:
		for _, item := range e.AsList().Elements() {
			err = cmp.Or(err, f.checkExpr(item, true))
		}
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			err = cmp.Or(err, f.checkExpr(entry.AsMapEntry().Value(), false))
		}
	case ast.CallKind:
		if call := e.AsCall(); call.FunctionName() == operators.Conditional {
			err = cmp.Or(err, f.checkExpr(call.Args()[1], inList), f.checkExpr(call.Args()[2], inList))
		}
	}
	return err
}

func (f formChecker) checkCELType(t *types.Type, inList bool) error {
	isList, isMap := t.Kind() == types.ListKind, t.Kind() == types.MapKind
	if err := f.checkNesting(isList, isMap, inList); err != nil || !isList && !isMap {
		return err
	}
	return f.checkCELType(t.Parameters()[len(t.Parameters())-1], isList)
}

func (f formChecker) checkSchema(n *node, inList bool) error {
	if n == nil {
		return nil
	}
	kinds := n.get("type").stringValues()
	err := cmp.Or(f.checkNesting(slices.Contains(kinds, "array"), slices.Contains(kinds, "object"), inList),
		f.checkSchema(n.get("items"), true), f.checkSchema(n.get("additionalProperties"), false))
	for _, property := range n.get("properties").mappingFields() {
		err = cmp.Or(err, f.checkSchema(property.value, false))
	}
	return err
}

// selectedSchema returns the schema for the part of the payload that e selects, or nil if e does
// not select from the payload.
func (f formChecker) selectedSchema(e ast.Expr) *node {
	if e.Kind() == ast.IdentKind && identName(e) == "payload" {
		return f.input
	}
	if operand, name, _ := splitFieldSelection(e); operand != nil {
		return f.selectedSchema(operand).get("properties").get(name)
	}
	return nil
}
