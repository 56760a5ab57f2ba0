package effectdtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
)

// compileOperations checks the operation files before the node does, so that an error names the
// test's own file instead of its copy.
func compileOperations(o Options) ([]*operation.Contract, error) {
	files, err := listOperationFiles(o.Operations)
	if err != nil {
		return nil, err
	}
	replacer, unused := newReplacer(o.Replacements), slices.Sorted(maps.Keys(o.Replacements))
	var contracts []*operation.Contract
	var errs []error
	for _, file := range files {
		text, err := home.ReadText(file)
		if err != nil {
			return nil, err
		}
		unused = slices.DeleteFunc(unused, func(old string) bool { return old != "" && strings.Contains(string(text), old) })
		c, err := operation.Propose(file, []byte(replacer.Replace(string(text))))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		contracts = append(contracts, c)
		errs = append(errs, checkSecrets(c, o.Secrets))
	}
	for _, old := range unused {
		errs = append(errs, fmt.Errorf("no operation file contains %q; correct Options.Replacements", old))
	}
	return contracts, errors.Join(append(errs, rulesync.CheckVersions(contracts, rulesync.NothingRegistered))...)
}

func listOperationFiles(paths []string) (files []string, err error) {
	if len(paths) == 0 {
		return nil, errors.New("no operation files are given; set Options.Operations")
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, fmt.Errorf("%w; Options.Operations takes paths, which are relative to the test's package", err)
		}
		found := []string{path}
		if info.IsDir() {
			if found, _, err = home.ListOperationFiles(path); err != nil {
				return nil, err
			}
		}
		if len(found) == 0 {
			return nil, fmt.Errorf("%s has no .yaml or .yml file; correct Options.Operations", path)
		}
		files = append(files, found...)
	}
	return files, nil
}

// newReplacer prefers the longest text, so that the result does not depend on the map's order.
func newReplacer(replacements map[string]string) *strings.Replacer {
	var pairs []string
	for _, old := range slices.SortedFunc(maps.Keys(replacements), func(a, b string) int { return cmp.Compare(len(b), len(a)) }) {
		if old != "" {
			pairs = append(pairs, old, replacements[old])
		}
	}
	return strings.NewReplacer(pairs...)
}

func checkSecrets(c *operation.Contract, secrets map[string]string) error {
	var errs []error
	for _, name := range c.Secrets {
		if secrets[name] == "" {
			errs = append(errs, fmt.Errorf("%s: the secret %s has no value; add it to Options.Secrets", c.File, name))
		}
	}
	if faults := c.CheckSecrets(func(name string) (string, bool) { return secrets[name], secrets[name] != "" }); len(faults) > 0 {
		errs = append(errs, faults)
	}
	return errors.Join(errs...)
}

// writeOperations numbers the copies, because files in different directories can have one name.
func writeOperations(dir string, contracts []*operation.Contract) error {
	for i, c := range contracts {
		name := fmt.Sprintf("%d-%s.yaml", i+1, c.Name)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(c.Text), 0o600); err != nil {
			return err
		}
	}
	return nil
}
