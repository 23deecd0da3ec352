# Publishes the image, the Debian package, the archives and idempotency-check for a tag such as
# v1.2.3, once every other job has passed. See docs/SECURITY.md#verify-a-release for what comes with them.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yaml

  inventory:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: make notices sbom
      # The other jobs download these into their checkout, and pack them with the programs.
      - uses: actions/upload-artifact@v4
        with:
          name: notices
          path: |
            LICENSE-THIRD-PARTY.txt
            crates/idempotency-check/LICENSE-THIRD-PARTY.txt
          if-no-files-found: error
      - run: cp LICENSE-THIRD-PARTY.txt target/sbom/
      - uses: actions/upload-artifact@v4
        with:
          name: package-inventory
          path: target/sbom/*
          if-no-files-found: error

  image:
    needs: inventory
    strategy:
      matrix:
        include:
          - { os: ubuntu-24.04, arch: amd64 }
          - { os: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v4
        with:
          name: notices
      - name: Build the image, also under the name that Compose expects
        run: |
          docker build --build-arg "GIT_COMMIT=$GITHUB_SHA" --tag "order-service:$ARCH" --tag order-service-orders \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" \
            --label "org.opencontainers.image.version=${GITHUB_REF_NAME#v}" .
      - name: Check that the image has the licence notices
        run: docker run --rm --entrypoint test "order-service:$ARCH" -s /usr/share/doc/order-service/LICENSE-THIRD-PARTY.txt
      - name: Deliver an order through Compose
        run: |
          echo "POSTGRES_PASSWORD=$(openssl rand -hex 16)" > .env
          docker compose up --no-build --wait
          sh tests/tools/smoke.sh http://127.0.0.1:8080 docker compose exec -T orders order-service
          test "$(docker compose exec -T postgres psql -At --command='SHOW is_superuser')" = off
      - name: Find the order in a restored backup
        run: |
          pg() { docker compose exec -T postgres "$@"; }
          pg backup /backups
          pg createdb orders_rehearsal
          pg pg_restore --single-transaction --dbname=orders_rehearsal /backups/latest
          test "$(pg psql -At --dbname=orders_rehearsal --command='SELECT count(*) FROM orders')" = 1
      - if: failure()
        run: docker compose logs
      - run: docker save --output "$ARCH.tar" "order-service:$ARCH"
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.arch }}
          path: ${{ matrix.arch }}.tar
          if-no-files-found: error
      - name: List the image's Debian packages
        uses: anchore/sbom-action@v0
        with:
          image: docker-archive:${{ matrix.arch }}.tar
          format: cyclonedx-json
          output-file: image-${{ matrix.arch }}.cdx.json
          upload-artifact: false
          upload-release-assets: false
      - uses: actions/upload-artifact@v4
        with:
          name: package-image-sbom-${{ matrix.arch }}
          path: image-${{ matrix.arch }}.cdx.json
          if-no-files-found: error

  package:
    needs: inventory
    strategy:
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    # The oldest supported Debian, because the package needs at least its glibc.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - name: Check that the tag is the version in Cargo.toml
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/download-artifact@v4
        with:
          name: notices
      - run: make package archive
        env:
          GIT_COMMIT: ${{ github.sha }}
      - name: Check that the package has the licence notices
        run: dpkg-deb --contents target/debian/*.deb | grep LICENSE-THIRD-PARTY.txt
      - name: Install the package, and deliver an order
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ./target/debian/*.deb
          order-service serve &
          sh tests/tools/smoke.sh http://127.0.0.1:8080 order-service
          kill $!
          wait
          order-service docs runbook
      - name: Unpack the archive, and deliver an order
        run: |
          checkout=$PWD
          cd "$(mktemp -d)"
          tar -xzf "$checkout"/target/dist/order-service-*.tar.gz
          bin/order-service serve &
          sh "$checkout/tests/tools/smoke.sh" http://127.0.0.1:8080 bin/order-service
          kill $!
      - uses: actions/upload-artifact@v4
        with:
          name: package-archive-${{ runner.arch }}
          path: target/dist/order-service-*.tar.gz
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: package-debian-${{ runner.arch }}
          path: target/debian/*.deb
          if-no-files-found: error

  # Left out: Linux and Windows on Arm, and macOS on Intel. They use `cargo install`.
  checker:
    needs: inventory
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
      RUSTUP_TOOLCHAIN: "1.100"
      PLATFORM: ${{ matrix.target }}
      BINARY: idempotency-check${{ matrix.suffix }}
      IDEMPOTENCY_GUIDE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/docs/adopting.md#common-mistakes
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v4
        with:
          name: notices
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$PLATFORM" --no-self-update
      - run: cargo build --locked --release --package idempotency-check --target "$PLATFORM"
      - name: Start and pack the binary
        run: |
          "target/$PLATFORM/release/$BINARY" --version
          cp crates/idempotency-check/LICENSE-THIRD-PARTY.txt .
          tar -czf "idempotency-check-$PLATFORM.tar.gz" LICENSE LICENSE-THIRD-PARTY.txt -C "target/$PLATFORM/release" "$BINARY"
      - uses: actions/upload-artifact@v4
        with:
          name: package-${{ matrix.target }}
          path: idempotency-check-*.tar.gz
          if-no-files-found: error

  publish:
    needs: [checks, image, package, checker]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
      # For signing and storing the provenance.
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: actions/download-artifact@v4
        with:
          pattern: image-*
          merge-multiple: true
          path: image
      - uses: actions/download-artifact@v4
        with:
          pattern: package-*
          merge-multiple: true
          path: package
      - name: Push the tested images under one tag, and record its digest
        id: push
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          for arch in amd64 arm64; do
            docker load --input "image/$arch.tar"
            docker tag "order-service:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --exit-status --raw-output .digest)
          echo "$image@$digest" > package/image.txt
          printf 'name=%s\ndigest=%s\n' "${image%:*}" "$digest" >> "$GITHUB_OUTPUT"
      - run: sha256sum -- * > SHA256SUMS
        working-directory: package
      # A private repository needs GitHub Enterprise Cloud for these two steps.
      - name: Attest the provenance of the image
        uses: actions/attest@v4
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false
      - name: Attest the provenance of the files
        uses: actions/attest@v4
        with:
          subject-checksums: package/SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" package/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
