package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	maxParameters = 1000
	maxNotes      = 16
	// maxBodyExpressionLen is the maximum length of the CEL expression that is generated for the
	// request body. It is lower than the size limit for expressions in an operation file.
	maxBodyExpressionLen = 4000
	// maxPathParamLen is the largest maximum length that a generated schema declares for a path
	// parameter. The cap is needed because resource names are limited to 1 KiB.
	maxPathParamLen = 255
	// bodyField is the payload field that holds the whole request body when the body's properties
	// cannot become top-level fields.
	bodyField = "body"
)

// A requestBuilder maps an endpoint's parameters and request body to payload fields.
type requestBuilder struct {
	endpoint
	draft
	schemas *schemaConverter
	isRead  bool

	fields   object // the schema of each payload field
	required []string
	headers  orderedObject
	auth     orderedObject
	params   []string // entries of the CEL map for adapter.params
	inPath   []string
	indexed  bool // whether form encoding includes list indexes, as in `a[0]=x`

	keyHeaders []keyHeader
}

var (
	identifierPattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	celReservedWords  = strings.Fields("true false null in as break const continue else for function if import let loop package namespace return var void while")
)

// formatCELSelector returns the CEL expression that reads a payload field. If isOptional is true,
// the expression uses CEL's optional syntax.
func formatCELSelector(name string, isOptional bool) string {
	mark := map[bool]string{true: "?"}[isOptional]
	if identifierPattern.MatchString(name) && !slices.Contains(celReservedWords, name) {
		return "payload." + mark + name
	}
	return "payload[" + mark + quote(name) + "]"
}

// formatCELMapEntry returns a CEL map entry that copies a payload field. The entry is omitted from
// the map if the field is absent.
func formatCELMapEntry(name string) string {
	return "?" + quote(name) + ": " + formatCELSelector(name, true)
}

func formatCELMap(entries []string) string { return "{" + strings.Join(entries, ", ") + "}" }

func (r *requestBuilder) build(base string) (*draft, error) {
	parameters, err := r.collectParameters()
	if err != nil {
		return nil, err
	}
	encoding, mediaType, media, err := r.selectMediaType()
	if err != nil {
		return nil, err
	}
	styles, _ := media["encoding"].(object)
	if !r.schemas.spendBudget(len(styles)) {
		return nil, nil
	}
	r.indexed = slices.ContainsFunc(parameters, isDeepObject) || slices.ContainsFunc(slices.Collect(maps.Values(styles)), func(v any) bool {
		style, _ := v.(object)
		return isDeepObject(style)
	})
	for _, p := range parameters {
		if err := r.addParameter(p); err != nil && (p["required"] == true || p["in"] == "path") {
			return nil, fmt.Errorf("the parameter %.100q %w", stringValue(p["name"]), err)
		} else if err != nil {
			r.note(fmt.Sprintf("the optional parameter %.100q was omitted because it %v", stringValue(p["name"]), err))
		}
	}
	path, err := r.buildPathTemplate()
	if err != nil {
		return nil, err
	}
	if err := r.excludeOtherEndpoints(); err != nil {
		return nil, err
	}
	excludeBracketedMembers(r.fields)
	body, err := r.addBody(media, encoding == "form")
	if err != nil {
		return nil, err
	}
	if body == "none" && !r.isRead && r.method != "GET" && slices.ContainsFunc(r.keyHeaders, keyHeader.invitesRepeat) {
		body, encoding, mediaType = "{}", "json", "application/json"
		r.note("the request gets the body {}, because proxies repeat a request that has an idempotency key and no body")
	}
	if err := r.addKeyHeaders(body != "none"); err != nil {
		return nil, err
	}
	if body != "none" && encoding == "json" && mediaType != "application/json" {
		r.headers = append(r.headers, member{"Content-Type", strings.ReplaceAll(mediaType, "${", "$${")})
	}
	r.resource = cmp.Or(strings.Trim(path, "/"), "root")
	r.input = object{"type": "object", "properties": r.fields, "additionalProperties": false}
	if len(r.required) > 0 {
		r.input["required"] = toAnySlice(r.required)
	}
	r.adapter = orderedObject{{"kind", "http"}, {"method", r.method}, {"url", base + path}}
	isForm := encoding == "form" && body != "none"
	r.setAdapterFieldIf(len(r.params) > 0, "params", formatCELMap(r.params))
	r.setAdapterFieldIf(len(r.headers) > 0, "headers", r.headers)
	r.setAdapterFieldIf(r.auth != nil, "auth", r.auth)
	r.setAdapterFieldIf(isForm, "encoding", "form")
	r.setAdapterFieldIf(!r.indexed && (isForm || len(r.params) > 0), "form_lists", "repeat")
	r.setAdapterFieldIf(r.method != "GET" && body != "payload", "body", body)
	return &r.draft, nil
}

func (r *requestBuilder) setAdapterFieldIf(condition bool, key string, value any) {
	if condition {
		r.adapter = append(r.adapter, member{key, value})
	}
}

// note adds a note for the owner, unless the draft already has it or has too many.
func (r *requestBuilder) note(text string) {
	if len(r.notes) == maxNotes {
		text = "there are more notes than can be shown; compare the file with the document"
	}
	if len(r.notes) <= maxNotes && !slices.Contains(r.notes, text) {
		r.notes = append(r.notes, text)
	}
}

// collectParameters returns the parameters that are declared on the operation and on its path item.
// Parameters that appear in the URL path come first.
func (r *requestBuilder) collectParameters() (all []object, err error) {
	own, _ := r.op["parameters"].([]any)
	shared, _ := r.item["parameters"].([]any)
	if len(own)+len(shared) > maxParameters {
		return nil, fmt.Errorf("the endpoint has more than %d parameters", maxParameters)
	}
	seen := map[[2]string]bool{}
	for _, v := range slices.Concat(own, shared) {
		p, err := dereference(r.root, v)
		if err != nil {
			return nil, err
		}
		if !r.schemas.spendBudget(stepCost + len(stringValue(p["name"])) + len(stringValue(p["in"]))) {
			break
		}
		if key := [2]string{stringValue(p["in"]), stringValue(p["name"])}; !seen[key] {
			seen[key], all = true, append(all, p)
		}
	}
	rank := func(p object) int {
		return slices.Index([]bool{p["in"] == "path", p["required"] == true, true}, true)
	}
	slices.SortStableFunc(all, func(a, b object) int { return rank(a) - rank(b) })
	return all, nil
}

// addParameter adds a payload field for a parameter. Its error messages do not have a subject,
// because the caller prefixes them with "the parameter NAME".
func (r *requestBuilder) addParameter(p object) error {
	name, isRequired := stringValue(p["name"]), p["required"] == true || p["in"] == "path"
	if p["in"] == "header" {
		isSet := slices.ContainsFunc(r.headers, func(h member) bool { return strings.EqualFold(h.name, name) })
		switch lower := strings.ToLower(name); {
		case isSet || lower == "accept" || lower == "content-type" || lower == "authorization":
			return nil // The OpenAPI specification says to ignore these header parameters.
		case strings.HasSuffix(lower, "idempotency-key"):
			if !slices.ContainsFunc(r.keyHeaders, func(h keyHeader) bool { return strings.EqualFold(h.name, name) }) {
				r.keyHeaders = append(r.keyHeaders, keyHeader{name, isRequired, p["schema"]})
			}
			return nil
		}
	}
	switch {
	case name == "" || r.fields[name] != nil:
		return errors.New("is unnamed or has the same name as another parameter")
	case len(r.fields) >= maxFields-1:
		return errors.New("would exceed the maximum number of fields")
	case p["content"] != nil:
		return errors.New("is defined with \"content\" instead of \"schema\"")
	}
	loosened := r.schemas.loosened
	schema := r.schemas.convert(p["schema"], 1)
	// Only a deep object can have parts that the loosened schema no longer shows.
	r.narrowText(r.schemas.loosened > loosened && isDeepObject(p), func(n *textNarrower) { n.narrow(schema) })
	isSimple := !isStructured(schema) && (p["style"] == nil || p["style"] == "simple")
	switch {
	case p["in"] == "path" && isSimple:
		r.inPath = append(r.inPath, name)
		if schema["type"] == "string" {
			shortest, _ := schema["minLength"].(float64)
			longest, isLimited := schema["maxLength"].(float64)
			schema["minLength"] = max(shortest, 1)
			if isLimited && shortest <= maxPathParamLen {
				schema["maxLength"] = min(longest, maxPathParamLen)
			}
		}
	case p["in"] == "header" && isSimple && isRequired:
		if schema["enum"] == nil && slices.Contains(possibleTypes(schema), "string") {
			excludeStrings(schema, `^\s|\s$`) // HTTP drops the space around a header's value
		}
		r.headers = append(r.headers, member{name, "${" + formatCELSelector(name, false) + "}"})
	case p["in"] == "header" && isSimple:
		return errors.New("is a header, and operations do not support optional headers")
	case p["in"] == "query":
		join, err := r.serializeField(name, schema, p)
		if err != nil {
			return err
		}
		r.params = append(r.params, formatCELMapEntry(name)+join)
	default:
		return errUnsupportedStyle
	}
	if description := stringValue(p["description"]); description != "" && r.schemas.limit.described > 0 {
		schema["description"] = truncate(description, maxDescriptionBytes/2)
	}
	r.fields[name] = schema
	if isRequired {
		r.required = append(r.required, name)
	}
	return nil
}

// buildPathTemplate returns the URL path with each path parameter replaced by a template
// expression.
func (r *requestBuilder) buildPathTemplate() (string, error) {
	if strings.ContainsAny(r.path, "?#") {
		return "", errors.New("the endpoint's path contains a query string or a fragment")
	}
	var out strings.Builder
	last, previous := 0, ""
	for _, at := range pathVariablePattern.FindAllStringIndex(r.path, -1) {
		name := r.path[at[0]+1 : at[1]-1]
		if !slices.Contains(r.inPath, name) {
			return "", fmt.Errorf("the path parameter %.100q is not declared", name)
		}
		if between := r.path[last:at[0]]; previous != "" && !strings.Contains(between, "/") {
			if err := r.separatePathParameters(previous, name, between); err != nil {
				return "", err
			}
		}
		if !slices.Contains(r.exposes, name) {
			r.exposes = append(r.exposes, name)
		}
		out.WriteString(escapeLiteral(r.path[last:at[0]]) + "${" + formatCELSelector(name, false) + "}")
		last, previous = at[1], name
	}
	return out.String() + escapeLiteral(r.path[last:]), nil
}

// selectMediaType selects a supported media type for the request body. The returned media object is
// nil if the endpoint has no request body.
func (r *requestBuilder) selectMediaType() (encoding, mediaType string, media object, err error) {
	if r.op["requestBody"] == nil {
		return "", "", nil, nil
	}
	body, err := dereference(r.root, r.op["requestBody"])
	content, _ := body["content"].(object)
	if err != nil || len(content) == 0 || !r.schemas.spendBudget(stepCost*len(content)) {
		return "", "", nil, err
	}
	if r.method == "GET" {
		if body["required"] == true {
			err = errors.New("the endpoint requires a GET request with a body, which the http adapter does not support")
		}
		return "", "", nil, err
	}
	names := slices.Sorted(maps.Keys(content))
	for _, want := range [][2]string{{"application/json", "json"}, {"+json", "json"}, {"application/x-www-form-urlencoded", "form"}} {
		for _, name := range names {
			if bare, _, _ := strings.Cut(truncate(name, maxNameLength*4), ";"); strings.HasSuffix(bare, want[0]) && !strings.Contains(bare, "*") {
				media, _ := content[name].(object)
				return want[1], bare, object{"schema": media["schema"], "encoding": media["encoding"]}, nil
			}
		}
	}
	return "", "", nil, fmt.Errorf("the request body has the media type %.100q; only JSON and URL-encoded forms are supported", names[0])
}

// addBody adds the payload fields for the request body, and returns the expression for
// `adapter.body`. The body's properties become top-level payload fields, provided that there are
// not too many, and none has the same name as a parameter.
func (r *requestBuilder) addBody(media object, isForm bool) (string, error) {
	if media == nil {
		return "none", nil
	}
	loosened := r.schemas.loosened
	schema := r.schemas.convert(media["schema"], 0)
	members, _ := schema["properties"].(object)
	isFlat := isPlainObjectSchema(schema) && len(r.fields)+len(members) <= maxFields
	for name := range members {
		isFlat = isFlat && name != "" && r.fields[name] == nil
	}
	var joins map[string]string
	if isForm {
		styles, _ := media["encoding"].(object)
		var err error
		if joins, err = r.serializeForm(schema, styles, r.schemas.loosened > loosened, isFlat); err != nil {
			return "", err
		}
	}
	var entries []string
	isJoined := false
	for _, name := range slices.Sorted(maps.Keys(members)) {
		entries, isJoined = append(entries, formatCELMapEntry(name)+joins[name]), isJoined || joins[name] != ""
	}
	body := formatCELMap(entries)
	switch {
	case isFlat && len(members) == 0 && r.method == "DELETE":
		return "none", nil
	case isFlat && len(r.fields) == 0 && !isJoined:
		body = "payload"
	case isFlat && len(body) <= maxBodyExpressionLen:
	case isJoined:
		return "", errors.New("the form has too many fields to send its lists as the document declares")
	case r.fields[bodyField] != nil:
		return "", fmt.Errorf("cannot use the payload field %q for the request body, because a parameter already has that name", bodyField)
	default:
		r.fields[bodyField], r.required = schema, append(r.required, bodyField)
		return formatCELSelector(bodyField, false), nil
	}
	maps.Copy(r.fields, members)
	r.required = append(r.required, extractStrings(schema["required"])...)
	return body, nil
}
