package operation

import (
	"errors"
	"fmt"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// A Write describes a file write for the file adapter to perform, with all of its templates already
// rendered. The write is atomic, and is conditional on the current state of the file.
type Write struct {
	Root     string // clean absolute path
	Path     string // clean slash-separated path relative to Root
	Content  []byte
	Mode     uint32        // permission bits to use if the file is created
	Expected events.Digest // SHA-256 of the file to replace; if empty, the file must not exist
}

// FileRoot returns the directory below which the file adapter writes, or "" for any other adapter.
func (c *Contract) FileRoot() string {
	if c.file == nil {
		return ""
	}
	return c.file.root
}

// FileWrite builds the [Write] for an effect that uses the file adapter. Rendering errors wrap
// [ErrUnsendable].
func (c *Contract) FileWrite(in Input) (Write, error) {
	if c.file == nil {
		return Write{}, fmt.Errorf("the %s adapter does not write files: %w", c.Kind, ErrUnsupported)
	}
	v := c.newScope(in)
	out := Write{Root: c.file.root, Mode: c.file.mode}
	var err error
	if out.Path, err = c.file.path.render(v, &segmentChecker{}); err != nil {
		return Write{}, renderError{"adapter.path", ErrUnsendable, err}
	}
	if !isLocalPath(out.Path) {
		return Write{}, renderError{"adapter.path", ErrUnsendable, errors.New("the path is outside the root directory")}
	}
	if out.Content, err = c.file.render(v); err != nil {
		return Write{}, renderError{"adapter.content", ErrUnsendable, err}
	}
	expected, err := c.renderPrecondition(in.Precondition)
	if err != nil {
		return Write{}, fmt.Errorf("%w: %w", ErrUnsendable, err)
	}
	out.Expected = events.Digest(expected)
	return out, nil
}

// render returns the file's content. Strings and bytes are used unchanged, and any other value is
// encoded as canonical JSON.
func (f *fileAdapterConfig) render(v *scope) ([]byte, error) {
	if f.content == nil {
		return v.Payload.raw, nil
	}
	value, err := f.content.eval(v)
	if err != nil {
		return nil, errValueExpressionFailed
	}
	var out []byte
	switch value := value.(type) {
	case types.String:
		out = []byte(value)
	case types.Bytes:
		out = value
	default:
		if out, err = toCanonicalJSON(value); err != nil {
			return nil, err
		}
	}
	if len(out) > maxBodyBytes {
		return nil, fmt.Errorf("the file content is longer than %d bytes", maxBodyBytes)
	}
	return out, nil
}
