"""Translates the keys of a Secret into the store, HTTP client and retry settings of the object store library.

The keys have the names that SDKs use for environment variables. The library knows most of them, but panics on those
that concern its HTTP client.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.service.paths import is_dir, is_file

CERTIFICATE: Final = "ca.crt"  # of a store with a CA of its own
ENDPOINT: Final = "AWS_ENDPOINT_URL"
ENDPOINTS: Final = (ENDPOINT, "AWS_ENDPOINT", "AWS_ENDPOINT_URL_S3", "AZURE_ENDPOINT", "AZURE_STORAGE_ENDPOINT")
RETRIES: Final = 3
CLIENT: Final = re.compile(  # ClientConfigKey of object_store, after the prefix of a cloud
    "(?:AWS_|AZURE_|GOOGLE_)?(ALLOW_HTTP|ALLOW_INVALID_CERTIFICATES|DEFAULT_CONTENT_TYPE|DISABLE_SYSTEM_CERTIFICATES"
    "|(?:CONNECT_|READ_)?TIMEOUT|HTTP[12]_[A-Z_]+|POOL_[A-Z_]+|PROXY_[A-Z_]+|RANDOMIZE_ADDRESSES|USER_AGENT)"
)
ALIASES: Final = {  # the SDKs' names for settings that the library names differently
    "HTTPS_PROXY": "PROXY_URL",
    "NO_PROXY": "PROXY_EXCLUDES",
    "AZURE_STORAGE_ACCOUNT": "AZURE_STORAGE_ACCOUNT_NAME",
    "AZURE_STORAGE_KEY": "AZURE_STORAGE_ACCOUNT_KEY",
}
CONNECTION: Final = {  # the parts of Azure's connection string
    "accountname": "AZURE_STORAGE_ACCOUNT_NAME",
    "accountkey": "AZURE_STORAGE_ACCOUNT_KEY",
    "sharedaccesssignature": "AZURE_STORAGE_SAS_KEY",
    "blobendpoint": "AZURE_STORAGE_ENDPOINT",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreSettings:
    """The settings for connecting to one object store: credentials, endpoint, HTTP client options and retries."""

    config: Mapping[str, str]  # of the store itself: credentials, region, endpoint
    client: Mapping[str, str]  # of the HTTP client
    retries: int


def read_settings(secret: Path | None) -> StoreSettings:
    """Read the object store's settings and credentials from the directory of a mounted Secret.

    Raise ValueError for an invalid setting. The message names the Secret's key, but never reveals the value.
    """
    files = _read_files(secret)
    certificate = files.pop(CERTIFICATE, "")
    keys = {ALIASES.get(name.upper(), name.upper()): value for name, value in files.items()}
    if bundle := keys.pop("AWS_CA_BUNDLE", ""):
        if "-----BEGIN" not in bundle and not certificate:
            raise ValueError(f"AWS_CA_BUNDLE names a file that pods lack: put the certificate into key {CERTIFICATE}")
        certificate = certificate or bundle
    if keys.pop("AWS_USE_FIPS_ENDPOINT", "false").lower() != "false" and ENDPOINT not in keys:
        raise ValueError(f"AWS_USE_FIPS_ENDPOINT needs the address of that endpoint in key {ENDPOINT}")
    attempts = keys.pop("AWS_MAX_ATTEMPTS", str(RETRIES + 1))
    if not attempts.isdecimal() or int(attempts) < 1:
        raise ValueError("AWS_MAX_ATTEMPTS is not a number above 0")
    keys = _parse_connection(keys.pop("AZURE_STORAGE_CONNECTION_STRING", "")) | keys
    plain = any((keys.get(name) or os.environ.get(name, "")).startswith("http://") for name in ENDPOINTS)
    client = {"allow_http": str(plain).lower(), **({"root_certificate": certificate} if certificate else {})}
    client |= {found[1].lower(): value for name, value in keys.items() if (found := CLIENT.fullmatch(name))}
    config = {name: value for name, value in keys.items() if not CLIENT.fullmatch(name)}
    return StoreSettings(config=config, client=client, retries=int(attempts) - 1)


def _read_files(secret: Path | None) -> dict[str, str]:
    """Return the values of a mounted Secret by key, skipping the dot files that Kubernetes keeps in the mount."""
    found = dict[str, str]()
    for path in secret.iterdir() if secret is not None and is_dir(secret) else ():
        if is_file(path) and not path.name.startswith("."):
            try:
                found[path.name] = path.read_text(encoding="utf-8").strip()
            except UnicodeDecodeError:
                raise ValueError(f"key {path.name} is not text") from None
    return found


def _parse_connection(text: str) -> dict[str, str]:
    """Convert an Azure connection string (`Name=value;Name=value`) into the equivalent object store settings."""
    parts = {name.strip().lower(): value for name, _, value in (part.partition("=") for part in text.split(";"))}
    if "accountname" in parts and "endpointsuffix" in parts:
        protocol = parts.get("defaultendpointsprotocol", "https")
        parts.setdefault("blobendpoint", f"{protocol}://{parts['accountname']}.blob.{parts['endpointsuffix']}")
    found = {key: parts[name] for name, key in CONNECTION.items() if name in parts}
    if text and not found:
        raise ValueError("AZURE_STORAGE_CONNECTION_STRING has neither AccountName nor BlobEndpoint")
    return found
