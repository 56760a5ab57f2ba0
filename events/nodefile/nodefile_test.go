package nodefile

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	dir, copied, mounted := t.TempDir(), t.TempDir(), t.TempDir()
	if _, err := Read(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	for to, data := range map[string]string{dir: dir, copied: dir, mounted: mounted + "/as/seen/in/a/container"} {
		if err := Write(to, Info{Data: data, Reload: Reload{Reloads: 2}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, own := range []string{dir, mounted} {
		if info, err := Read(own); err != nil || info.Reloads != 2 {
			t.Errorf("%s: %+v, %v", own, info, err)
		}
	}
	var isCopy *CopyError
	if _, err := Read(copied); !errors.Is(err, os.ErrNotExist) || !errors.As(err, &isCopy) || isCopy.Original != dir {
		t.Errorf("in a copy: %v", err)
	}
	// Older versions of effectd expect the fields of Reload at the top level of the JSON object.
	if text, err := os.ReadFile(dir + "/" + Name); err != nil || !strings.Contains(string(text), `","reloads":2,`) {
		t.Errorf("the file contains %s, %v", text, err)
	}
}
