package schema

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// OpenAPI returns the HTTP API's OpenAPI 3.1 document for the given program version, in canonical
// form. The document uses the schemas from [All].
func OpenAPI(version string) events.Raw {
	all, schemas, paths := schemaObjects(), object{}, object{}
	content := func(names ...string) object {
		var refs []object
		for _, name := range names {
			schemas[name] = all[name]
			refs = append(refs, ref("components", "schemas", name))
		}
		if len(refs) > 1 {
			return object{"application/json": object{"schema": object{"anyOf": refs}}}
		}
		return object{"application/json": object{"schema": refs[0]}}
	}
	refusal := ref("components", "responses", "refusal")
	for _, v := range wire.Verbs() {
		if v.Spec().ExposesLog {
			continue
		}
		group, _, _ := strings.Cut(string(v), ".")
		paths[wire.HTTPPrefix+string(v)] = object{"post": object{
			"operationId": strings.NewReplacer(".", "_", "-", "_").Replace(string(v)),
			"summary":     v.Spec().Summary,
			"tags":        []string{group},
			"requestBody": object{"required": true, "content": content("request." + string(v))},
			"responses":   object{"200": object{"description": "The reply.", "content": content(RepliesOf(v)...)}, "4XX": refusal, "5XX": refusal},
		}}
	}
	return events.CanonicalOf(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "effectd", "version": version,
			"description": "The HTTP API of effectd, a gateway for actions that cannot be undone. Each request runs as the user who owns the bearer token. If a response is lost, repeat the " +
				"request with the same `run_id` and `causal_id`; doing so never creates a second effect.",
			"license": object{"name": "Apache-2.0", "identifier": "Apache-2.0"},
		},
		"servers": []object{{"url": "http://127.0.0.1:8222", "description": "The default address. The node prints its " +
			"actual address as `api_url` when it is ready."}},
		"security": []object{{"token": []string{}}},
		"paths":    paths,
		"components": object{
			"responses": object{"refusal": object{
				"description": "The request was refused. If the error code is `commit_unknown`, `wait_timeout` or " +
					"`token_invalidated`, the request may still have taken effect.",
				"headers": object{wire.HTTPHeaderError: object{"description": "The error code.", "schema": object{"type": "string"}}},
				"content": content("reply.error"),
			}},
			"schemas":         schemas,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer", "description": "A bearer token created with `effectd user token`."}},
		},
	})
}
