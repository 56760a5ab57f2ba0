package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/pelletier/go-toml/v2"
)

// A pythonProject is the table `project` of pyproject.toml.
type pythonProject struct {
	Name           string                       `toml:"name"`
	Description    string                       `toml:"description"`
	Readme         string                       `toml:"readme"`
	License        string                       `toml:"license"`
	LicenseFiles   []string                     `toml:"license-files"`
	RequiresPython string                       `toml:"requires-python"`
	Dependencies   []string                     `toml:"dependencies"`
	Classifiers    []string                     `toml:"classifiers"`
	EntryPoints    map[string]map[string]string `toml:"entry-points"`
}

// readPythonMetadata returns the files that describe the project in dir, with `prefix` before their names.
func readPythonMetadata(dir, version, prefix string) ([]wheelFile, error) {
	text, err := os.ReadFile(filepath.Join(dir, "pyproject.toml"))
	if err != nil {
		return nil, err
	}
	var document struct {
		Project pythonProject `toml:"project"`
	}
	if err := toml.Unmarshal(text, &document); err != nil {
		return nil, fmt.Errorf("parse pyproject.toml: %w", err)
	}
	p := document.Project
	readme, err := os.ReadFile(filepath.Join(dir, p.Readme))
	if err != nil {
		return nil, err
	}
	files := []wheelFile{
		{prefix + "METADATA", p.formatMetadata(version, readme), 0o644},
		{prefix + "entry_points.txt", p.formatEntryPoints(), 0o644},
	}
	for _, name := range p.LicenseFiles {
		license, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		files = append(files, wheelFile{prefix + "licenses/" + name, license, 0o644})
	}
	return files, nil
}

func (p pythonProject) formatMetadata(version string, readme []byte) []byte {
	var text []byte
	add := func(field string, values ...string) {
		for _, value := range values {
			text = fmt.Appendf(text, "%s: %s\n", field, value)
		}
	}
	add("Metadata-Version", "2.4")
	add("Name", p.Name)
	add("Version", version)
	add("Summary", p.Description)
	add("License-Expression", p.License)
	add("License-File", p.LicenseFiles...)
	add("Classifier", p.Classifiers...)
	add("Requires-Python", p.RequiresPython)
	add("Requires-Dist", p.Dependencies...)
	add("Description-Content-Type", "text/markdown")
	return fmt.Appendf(text, "\n%s", readme)
}

func (p pythonProject) formatEntryPoints() []byte {
	var text []byte
	for _, group := range slices.Sorted(maps.Keys(p.EntryPoints)) {
		text = fmt.Appendf(text, "[%s]\n", group)
		for _, name := range slices.Sorted(maps.Keys(p.EntryPoints[group])) {
			text = fmt.Appendf(text, "%s = %s\n", name, p.EntryPoints[group][name])
		}
	}
	return text
}
