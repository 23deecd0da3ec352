# Publishes the image, the Debian package and idempotency-check for a tag such as v0.2.0.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yaml

  package:
    runs-on: ubuntu-latest
    # The oldest supported Debian, because the package needs at least its glibc.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
      - name: Check that the tag is the version in Cargo.toml
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make package
        env:
          GIT_COMMIT: ${{ github.sha }}
      - uses: actions/upload-artifact@v4
        with:
          name: package-debian
          path: target/debian/*.deb
          if-no-files-found: error

  # Left out: Linux and Windows on Arm, and macOS on Intel. They use `cargo install`.
  checker:
    strategy:
      matrix:
        include:
          # Static, so that it runs in any CI image.
          - { os: ubuntu-latest, target: x86_64-unknown-linux-musl }
          - { os: macos-latest, target: aarch64-apple-darwin }
          - { os: windows-latest, target: x86_64-pc-windows-msvc, suffix: .exe }
    runs-on: ${{ matrix.os }}
    defaults:
      run:
        shell: bash
    env:
      RUSTUP_TOOLCHAIN: "1.95"
      PLATFORM: ${{ matrix.target }}
      BINARY: idempotency-check${{ matrix.suffix }}
      IDEMPOTENCY_GUIDE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/docs/adopting.md#common-mistakes
    steps:
      - uses: actions/checkout@v5
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$PLATFORM" --no-self-update
      - run: cargo build --locked --release --package idempotency-check --target "$PLATFORM"
      - name: Start and pack the binary
        run: |
          "target/$PLATFORM/release/$BINARY" --version
          tar -czf "idempotency-check-$PLATFORM.tar.gz" LICENSE -C "target/$PLATFORM/release" "$BINARY"
      - uses: actions/upload-artifact@v4
        with:
          name: package-${{ matrix.target }}
          path: idempotency-check-*.tar.gz
          if-no-files-found: error

  publish:
    needs: [checks, package, checker]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: metadata
        uses: docker/metadata-action@v5
        with:
          images: ghcr.io/${{ github.repository }}
          tags: type=semver,pattern={{version}}
      - uses: docker/build-push-action@v6
        with:
          context: .
          push: true
          build-args: GIT_COMMIT=${{ github.sha }}
          tags: ${{ steps.metadata.outputs.tags }}
          labels: ${{ steps.metadata.outputs.labels }}
      - uses: actions/download-artifact@v4
        with:
          pattern: package-*
          merge-multiple: true
          path: package
      - run: gh release create "$GITHUB_REF_NAME" package/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
