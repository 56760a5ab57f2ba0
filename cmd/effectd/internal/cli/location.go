package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/objectstore"
)

// BackupFromEnvironment returns the location in EFFECTD_BACKUP, or "" if the variable is not set.
func (e *Env) BackupFromEnvironment() (string, error) {
	location := e.Getenv("EFFECTD_BACKUP")
	switch {
	case location == "":
		return "", nil
	case !objectstore.IsURL(location):
		return filepath.Abs(e.ResolvePath(location))
	}
	if err := objectstore.CheckURL(location); err != nil {
		return "", clierr.Usage("EFFECTD_BACKUP: "+err.Error(), "set it to a directory or to s3://BUCKET/PREFIX")
	}
	return location, nil
}

// A LocationMapper decodes a flag that is either a directory or an s3:// URL.
type LocationMapper struct{ MustExist bool }

// Decode implements [kong.Mapper].
func (m LocationMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var location string
	if err := ctx.Scan.PopValueInto("directory or URL", &location); err != nil {
		return err
	}
	if objectstore.IsURL(location) {
		target.SetString(location)
		return objectstore.CheckURL(location)
	}
	location = kong.ExpandPath(location)
	target.SetString(location)
	if !m.MustExist {
		return nil
	}
	info, err := os.Stat(location)
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%q exists but is not a directory", location)
	}
	return err
}
