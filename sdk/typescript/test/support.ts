// Helpers for the tests and the driver.

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Returns a variable that tests/sdk/languages/test_typescript.py sets. */
export function env(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; run pytest tests/sdk/languages/test_typescript.py`);
  return value;
}
