package importer

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	maxPathSegments = 64
	// maxRivalSegments limits the values that one path parameter is kept from taking.
	maxRivalSegments = 100
)

// anyValue replaces the name of each path parameter in a route.
const anyValue = "{}"

// A route is an endpoint's path, split into segments.
type route []string

func parseRoute(path string) route {
	return strings.Split(pathVariablePattern.ReplaceAllString(path, anyValue), "/")
}

// A fork is a segment at which routes of the same method and length can begin to differ.
type fork struct {
	method string
	before [sha256.Size]byte // a digest of the preceding segments
	length int
}

func (r route) forkAt(method string, i int) fork {
	return fork{method, sha256.Sum256([]byte(strings.Join(r[:i], "/"))), len(r)}
}

// routeIndex has the routes that continue each fork with more than a parameter.
type routeIndex map[fork][]route

func (x routeIndex) add(method, path string) {
	r := parseRoute(path)
	for i, segment := range r {
		if segment != anyValue && len(r) <= maxPathSegments {
			at := r.forkAt(method, i)
			x[at] = append(x[at], r)
		}
	}
}

// mayOverlap reports whether one path may match two routes of the same length.
func (r route) mayOverlap(other route) bool {
	return slices.EqualFunc(r, other, func(a, b string) bool {
		return a == b || strings.Contains(a, anyValue) || strings.Contains(b, anyValue)
	})
}

// findRivals returns the values of the parameter in segment i with which a path would match a more
// specific route, which a service prefers. They may contain [anyValue].
func (x routeIndex) findRivals(method string, own route, i int) (values []string) {
	prefix, suffix, _ := strings.Cut(own[i], anyValue)
	for _, other := range x[own.forkAt(method, i)] {
		value, hasPrefix := strings.CutPrefix(other[i], prefix)
		value, hasSuffix := strings.CutSuffix(value, suffix)
		if hasPrefix && hasSuffix && value != "" && value != anyValue && own[i+1:].mayOverlap(other[i+1:]) && !slices.Contains(values, value) {
			values = append(values, value)
			if len(values) > maxRivalSegments {
				break
			}
		}
	}
	return values
}

// excludeOtherEndpoints keeps a path parameter from selecting another endpoint, such as /jobs/all or
// /jobs/{id}:purge instead of /jobs/{id}. That would evade the other endpoint's policies.
func (r *requestBuilder) excludeOtherEndpoints() error {
	own := parseRoute(r.path)
	variables := pathVariablePattern.FindAllString(r.path, -1)
	for i, segment := range own {
		count := min(strings.Count(segment, anyValue), len(variables))
		inSegment := variables[:count]
		variables = variables[count:]
		if count != 1 {
			continue
		}
		name, values := strings.Trim(inSegment[0], "{}"), r.routes.findRivals(r.method, own, i)
		if len(values) > maxRivalSegments {
			return fmt.Errorf("the path parameter %.100q can select more than %d other endpoints", name, maxRivalSegments)
		}
		var patterns []string
		for _, value := range values {
			patterns = append(patterns, strings.ReplaceAll(regexp.QuoteMeta(value), regexp.QuoteMeta(anyValue), `[\s\S]*`))
		}
		pattern := "^(" + strings.Join(patterns, "|") + ")$"
		rivals, err := regexp.Compile(pattern)
		if err != nil {
			return fmt.Errorf("another endpoint's path cannot be compared with the path parameter %.100q: %w", name, err)
		}
		if schema := r.fields[name].(object); len(values) > 0 && mayBeSpelled(schema, rivals) {
			excludeStrings(schema, pattern)
			r.note(fmt.Sprintf("the path parameter %.100q cannot be %.200s, which would select another endpoint", name,
				strings.ReplaceAll(strings.Join(values, " or "), anyValue, "*")))
		}
	}
	return nil
}
