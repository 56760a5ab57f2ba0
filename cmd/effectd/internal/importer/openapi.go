package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// PlaceholderOrigin is the origin that is used for an endpoint if the document does not specify a
// server. Its host name is guaranteed never to resolve.
const PlaceholderOrigin = "https://service.invalid"

// maxPathBytes is the maximum length in bytes of a path, a server URL or an operationId.
const maxPathBytes = 2000

// An API holds the user's settings for importing an OpenAPI document.
type API struct {
	BaseURL string   // if set, overrides the servers listed in the document
	Secrets []string // names to use, in order, instead of the generated secret names
}

// An endpoint is a single operation in an OpenAPI document.
type endpoint struct {
	API
	method, path   string
	root, item, op object
	routes         routeIndex // of the whole document
	// fixedSecrets is the result of [countFixedSecrets] for the whole document, once that has been read.
	fixedSecrets *int
}

var httpMethods = strings.Fields("get put post delete patch head options trace query")

// FromOpenAPI returns one candidate for each endpoint in an OpenAPI 3 document (JSON or YAML). Each
// candidate's name starts with prefix.
func FromOpenAPI(api API, source []byte, prefix string) ([]*Candidate, error) {
	v, err := parseDocument(source)
	if err != nil {
		return nil, err
	}
	root, _ := v.(object)
	if root["swagger"] != nil {
		return nil, errors.New("the document is Swagger 2.0; convert it to OpenAPI 3 first")
	}
	number, _ := root["openapi"].(float64)
	if !strings.HasPrefix(stringValue(root["openapi"]), "3.") && int(number) != 3 {
		return nil, errors.New(`not an OpenAPI 3 document: the "openapi" field must be set to a 3.x version`)
	}
	var all []*Candidate
	paths, _ := root["paths"].(object)
	routes, fixedSecrets := routeIndex{}, countFixedSecrets(root, root)
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		if strings.HasPrefix(path, "x-") {
			continue
		}
		item, err := dereference(root, paths[path])
		if err != nil {
			all = append(all, &Candidate{Source: truncate(path, maxPathBytes), draft: newFailingDraftFunc(err)})
		}
		for _, method := range httpMethods {
			if item[method] != nil {
				op, _ := item[method].(object)
				e := endpoint{API: api, method: strings.ToUpper(method), path: path, root: root, item: item, op: op, routes: routes, fixedSecrets: &fixedSecrets}
				fixedSecrets = max(fixedSecrets, countFixedSecrets(root, op))
				routes.add(e.method, truncate(path, maxPathBytes))
				all = append(all, &Candidate{Source: e.method + " " + truncate(path, maxPathBytes), id: truncate(stringValue(op["operationId"]), maxPathBytes),
					LooksReadOnly: method == "get", root: root, draft: e.newDraft})
			}
		}
		if len(all) > maxCandidates {
			return nil, fmt.Errorf("the document has more than %d endpoints", maxCandidates)
		}
	}
	assignNames(all, prefix)
	return all, nil
}

func stringValue(v any) string { s, _ := v.(string); return s }

// dereference follows a chain of $ref references, and returns the object at its end.
func dereference(root, v any) (object, error) {
	for range maxRefChainLen {
		o, ok := v.(object)
		if !ok {
			return nil, errors.New("expected an object in the document, but found another type of value")
		}
		if o["$ref"] == nil {
			return o, nil
		}
		var err error
		if v, err = resolveRef(root, truncate(stringValue(o["$ref"]), maxPathBytes)); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("the document's $ref references form a cycle")
}

func (e endpoint) newDraft(c *Candidate, schemas *schemaConverter) (*draft, error) {
	switch {
	case e.op == nil:
		return nil, errors.New("the endpoint's definition is not an object")
	case !slices.Contains([]string{"GET", "PUT", "POST", "DELETE", "PATCH"}, e.method):
		return nil, fmt.Errorf("the http adapter does not support the %s method", e.method)
	case !strings.HasPrefix(e.path, "/") || len(e.path) > maxPathBytes || strings.Count(e.path, "/") >= maxPathSegments:
		return nil, errors.New("the endpoint's path is too long or does not start with \"/\"")
	}
	base, err := e.baseURL()
	if err != nil {
		return nil, err
	}
	r := &requestBuilder{endpoint: e, schemas: schemas, isRead: c.ReadOnly, fields: object{}}
	r.origin, r.succeeded = base.Scheme+"://"+base.Host, "response.status >= 200 && response.status < 300"
	r.description = truncate(cmp.Or(stringValue(e.op["summary"]), stringValue(e.op["description"])), maxDescriptionBytes)
	if r.origin == PlaceholderOrigin {
		r.notes = append(r.notes, "the document does not specify an absolute server URL; set adapter.url, or import the "+
			"document with --base-url")
	}
	if err := r.addSecurity(base); err != nil {
		return nil, err
	}
	return r.build(r.origin + escapeLiteral(strings.TrimRight(base.EscapedPath(), "/")))
}

var pathVariablePattern = regexp.MustCompile(`\{[^{}]*\}`)

// baseURL returns the URL of the endpoint's first server, with each server variable replaced by its
// default value.
func (e endpoint) baseURL() (*url.URL, error) {
	address := e.BaseURL
	for _, level := range []object{e.op, e.item, e.root} {
		if servers, _ := level["servers"].([]any); len(servers) > 0 && address == "" {
			server, _ := servers[0].(object)
			variables, _ := server["variables"].(object)
			address = pathVariablePattern.ReplaceAllStringFunc(truncate(stringValue(server["url"]), maxPathBytes), func(name string) string {
				variable, _ := variables[name[1:len(name)-1]].(object)
				return truncate(cmp.Or(stringValue(variable["default"]), name), maxNameLength)
			})
		}
	}
	u, err := url.Parse(address)
	if err == nil && u.Scheme == "" && u.Host == "" {
		u, err = url.Parse(PlaceholderOrigin + "/" + strings.TrimLeft(u.EscapedPath(), "./"))
	}
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" || !validHostPattern.MatchString(u.Host) {
		return nil, fmt.Errorf("the server URL %.100q must be an http or https URL with a valid host and no credentials or "+
			"query string; pass --base-url", address)
	}
	return u, nil
}

var (
	validHostPattern  = regexp.MustCompile(`^[A-Za-z0-9._:\[\]-]+$`)
	pathEscapePattern = regexp.MustCompile(`%[0-9A-Fa-f]{2}|[^A-Za-z0-9._~!&'()*+,;=:@/-]`)
)

// escapeLiteral percent-encodes path characters that have a special meaning in URLs or templates.
func escapeLiteral(path string) string {
	return pathEscapePattern.ReplaceAllStringFunc(path, func(s string) string {
		if len(s) == 3 && s[0] == '%' {
			return s
		}
		return strings.ReplaceAll(url.QueryEscape(s), "+", "%20")
	})
}
