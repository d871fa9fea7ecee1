/** Keeps the secrets of the worker's environment out of errors, by the same rules as the Python SDK. */

const MIN_CHARS = 20;
const SECRET_NAME =
  /KEY|TOKEN|SECRET|PASSW|PASSPHRASE|CREDENTIAL|WEBHOOK|COOKIE|CONNECTION_STRING|(^|_)(AUTH|AUTHORIZATION|BEARER|DSN|PASS|PAT|SK)(_|$)|_PWD$/i;
const LOCATION_NAME = /_(FILE|PATH|DIR|SOCK)$/i;
const SETTING_NAME =
  /(^|_)(KEY_PREFIX|(TOKENIZER_)?MODEL|BUCKET|REGION|PREFIX|ZONE|TIMEZONE|LOCALE|LANGUAGE|PROVIDER|VERSION)(_NAME|_ID)?$/i;
const URL_WITH_PASSWORD = /:\/\/[^/@:]*:[^/@]+@/;
const URL_WITH_KEY = /(http|ws)s?:\/\/.*([?@]|[\w-]{20})/i;
// It has no user and no query, and nothing in its path is as long as a key.
const PLAIN_URL = /^[a-z][a-z\d+.-]*:\/\/[^\s/?#@]*(?!.*[\w-]{20})[^\s?#@]*$/i;
const NUMBER = /^[\d.]+$/;

function isSecret(name: string, value: string): boolean {
  return (SECRET_NAME.test(name) && !LOCATION_NAME.test(name)) || URL_WITH_PASSWORD.test(value);
}

function isProtected(name: string, value: string): boolean {
  if (value.length < MIN_CHARS || NUMBER.test(value) || PLAIN_URL.test(value)) return false;
  // The name of a setting, such as S3_KEY_PREFIX, counts without its ending.
  return isSecret(name, value) && (URL_WITH_KEY.test(value) || isSecret(name.replace(SETTING_NAME, ""), value));
}

/** Replaces each secret with `[secret NAME]`, also in its URL and JSON encodings. */
export function masked(text: string): string {
  if (text.length < MIN_CHARS) return text;
  const exempt = (process.env.AGENTNODE_PUBLIC_VARIABLES ?? "").split(/[\s,]+/);
  const forms = Object.entries(process.env).flatMap(([name, raw = ""]) => {
    const value = raw.trim();
    if (exempt.includes(name) || !isProtected(name, value)) return [];
    return [value, JSON.stringify(value).slice(1, -1), encodeURIComponent(value)].map((form) => ({ name, form }));
  });
  // One secret may contain another.
  forms.sort((one, other) => other.form.length - one.form.length);
  return forms.reduce((rest, { name, form }) => rest.split(form).join(`[secret ${name}]`), text);
}
