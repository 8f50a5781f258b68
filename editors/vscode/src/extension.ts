// Starts `ringward lsp` for .perm files, and restarts it when the command changes.

import { type ExtensionContext, window, workspace } from "vscode";
import { LanguageClient } from "vscode-languageclient/node";

let client: LanguageClient | undefined;

export function activate(context: ExtensionContext): void {
  const outputChannel = window.createOutputChannel("Ringward", { log: true });
  const start = async () => {
    await deactivate();
    const command = workspace.getConfiguration("ringward").get<string>("command") || "ringward";
    // The default is the workspace's folder, where a relative path, or any name on Windows, would find its programs.
    const options = workspace.isTrusted ? {} : { cwd: context.extensionPath };
    const documentSelector = ["file", "untitled"].map((scheme) => ({ scheme, language: "perm" }));
    client = new LanguageClient(
      "ringward",
      "Ringward",
      { command, args: ["lsp"], options },
      { documentSelector, outputChannel },
    );
    await client.start().catch(() => {
      window.showErrorMessage(
        `Cannot run "${command} lsp". Install Ringward with the extra lsp, and check the setting ringward.command.`,
      );
    });
  };
  let started = start();
  let timer: NodeJS.Timeout | undefined;
  const restart = () => {
    clearTimeout(timer); // granting trust may change the setting too
    timer = setTimeout(() => {
      started = started.then(start);
    }, 500);
  };
  context.subscriptions.push(
    outputChannel,
    workspace.onDidGrantWorkspaceTrust(restart),
    workspace.onDidChangeConfiguration((change) => change.affectsConfiguration("ringward.command") && restart()),
  );
}

export async function deactivate(): Promise<void> {
  await client?.dispose().catch(() => {}); // it rejects if the server never started
}
