package devmode

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// PrepareCall wraps the handler of `effect.begin`. It applies pending edits, and adds an unknown
// operation.
func (a *Assistant) PrepareCall(begin endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		call, refusal := wire.Decode[wire.BeginRequest](r.Body)
		if refusal != nil {
			return begin(ctx, r)
		}
		if a.isEdited(a.fileOf(call.Operation)) || a.isEdited(a.Home.PolicyFile()) {
			a.Sync(ctx)
		}
		reply, refusal := begin(ctx, r)
		if refusal == nil || refusal.Code != wire.UnknownOperation {
			return reply, refusal
		}
		if err := a.addOperation(ctx, call.Operation, call.Payload); err != nil {
			return nil, wire.FieldError(wire.UnknownOperation, "operation", fmt.Sprintf("cannot load operation %s: %v", call.Operation, err))
		}
		return begin(ctx, r)
	}
}

func (a *Assistant) fileOf(name events.OperationName) string {
	return filepath.Join(a.Home.OperationsDir(), string(name)+".yaml")
}

func (a *Assistant) isEdited(file string) bool {
	seen := a.seen.Load()
	return seen == nil || (*seen)[file] != stampOf(file)
}

func (a *Assistant) addOperation(ctx context.Context, name events.OperationName, payload events.Raw) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	isKnown := func() bool { return highestVersion(a.State(), name) > 0 }
	if isKnown() { // another call came first
		return nil
	}
	file, err := a.provideFile(name, payload)
	if err != nil {
		return err
	}
	// Try all files first, because the policy may have been refused for naming this operation.
	err = a.load(ctx)
	if err != nil && file == a.fileOf(name) {
		err = a.apply(ctx, name)
	}
	if err == nil && !isKnown() {
		return fmt.Errorf("%s describes another operation; rename that file", file)
	}
	return err
}

// provideFile returns the operation's file, which it writes if there is none (invariant V2).
func (a *Assistant) provideFile(name events.OperationName, payload events.Raw) (string, error) {
	files, _, err := a.Home.OperationFiles()
	if err != nil {
		return "", err
	}
	// Search the text, because the file may not compile.
	declaration := regexp.MustCompile(`(?m)^(\{\s*)?(name|\s*"name")\s*:\s*["']?` + string(name) + `([^\w-]|$)`)
	for _, file := range files {
		text, _ := os.ReadFile(file) // the load reports the error
		stem := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
		if strings.EqualFold(stem, string(name)) || declaration.Match(events.WithoutMark(text)) {
			return file, nil
		}
	}
	if err := atomicfile.MkdirAll(a.Home.OperationsDir(), 0o700); err != nil {
		return "", err
	}
	file := a.fileOf(name)
	if err := atomicfile.Write(file, []byte(Draft(name, payload)), 0o644); err != nil {
		return "", err
	}
	a.notifyf("Wrote %s. It exposes the key in the log, but no arguments.", file)
	return file, nil
}
