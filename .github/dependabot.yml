# RELEASING.md lists the pinned versions that Dependabot cannot update.
version: 2
updates:
  # docs/engines requires the main module, so one pull request updates both.
  - package-ecosystem: gomod
    directories: [/, /docs/engines, /.ci/promise]
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]

  # The clients are libraries, so a range changes only if it excludes the new version.
  - package-ecosystem: npm
    directory: /events/client/typescript
    schedule:
      interval: monthly
    versioning-strategy: increase-if-necessary
    ignore:
      - dependency-name: "@types/node" # follows the oldest supported version of Node.js
        update-types: ["version-update:semver-major"]

  - package-ecosystem: pip
    directory: /events/client/python
    schedule:
      interval: monthly
    versioning-strategy: increase-if-necessary

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
